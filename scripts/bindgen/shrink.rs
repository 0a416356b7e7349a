//! Removes what the engine never needs, and what gzip cannot compress.

use std::hash::{DefaultHasher, Hash, Hasher};

use wasm_bindgen_cli_support::Output;

/// Parts of the names of the functions that only start a panic, or format its message.
const PANIC_FUNCTIONS: &[&str] = &[
    "::panicking::",
    "::panic_",
    "::unwrap_failed",
    "::expect_failed",
    "::assert_failed",
    "::slice_index_fail",
    "::capacity_overflow",
    "::handle_alloc_error",
    "raw_vec::handle_error",
    "::fmt::Debug",
];

/// The constants follow the stack, which has 1 MiB.
const DATA_ADDRESS: usize = 1 << 20;

const LOCATION_BYTES: usize = 16;

/// Makes a panic trap at once. It would do so anyway, after formatting a message that
/// `wasm32-unknown-unknown` cannot print. Only nightly Rust has an option for this.
pub fn trap_on_panic(output: &mut Output) {
    let functions = &mut output.wasm_mut().funcs;
    for function in functions.iter_mut() {
        let name = function.name.as_deref().unwrap_or_default();
        if PANIC_FUNCTIONS.iter().any(|part| name.contains(part)) {
            let mut body = function.kind.unwrap_local_mut().builder_mut().func_body();
            body.instrs_mut().clear();
            body.unreachable();
        }
    }
}

/// Clears the file names and line numbers of panics, which nothing reads after [`trap_on_panic`].
///
/// A `Location` is four words: the address and the length of a file name, a line and a column.
pub fn clear_panic_locations(output: &mut Output) {
    let data = &mut output.wasm_mut().data;
    let id = data.iter().next().expect("the engine has constants").id();
    let bytes = &mut data.get_mut(id).value;
    let mut cleared = Vec::new();
    for start in (0..bytes.len().saturating_sub(LOCATION_BYTES)).step_by(4) {
        let word =
            |offset| u32::from_le_bytes(*bytes[start + offset..].first_chunk().unwrap()) as usize;
        let name_start = word(0).wrapping_sub(DATA_ADDRESS);
        let name = name_start..name_start.wrapping_add(word(4));
        if bytes
            .get(name.start..name.end.wrapping_add(1))
            .is_some_and(|name| name.ends_with(b".rs\0"))
        {
            cleared.extend([name, start..start + LOCATION_BYTES]);
        }
    }
    for range in cleared {
        bytes[range].fill(0);
    }
}

/// Numbers the imports and the exports that only the bindings call, and returns the bindings that match.
///
/// Each name ends in a hash, so that a module of another version fails to link. One hash of all
/// names does the same, as the name of the module that they are imported from.
pub fn shorten_names(output: &mut Output) -> String {
    let mut bindings = output.js().to_owned();

    let mut hasher = DefaultHasher::new();
    for (index, import) in output.wasm_mut().imports.iter_mut().enumerate() {
        let short_name = format!("i{index}");
        import.name.hash(&mut hasher);
        bindings = bindings.replace(&format!("{}:", import.name), &format!("{short_name}:"));
        import.name = short_name;
    }
    for (index, export) in output.wasm_mut().exports.iter_mut().enumerate() {
        if export.name != "memory" {
            let short_name = format!("e{index}");
            export.name.hash(&mut hasher);
            bindings = replace_member(&bindings, &export.name, &short_name);
            export.name = short_name;
        }
    }
    let module = format!("{:x}", hasher.finish() as u32);
    for import in output.wasm_mut().imports.iter_mut() {
        bindings = bindings.replace(&format!("\"{}\"", import.module), &format!("\"{module}\""));
        import.module.clone_from(&module);
    }
    bindings
}

/// Renames `wasm.<old>`, but no longer name that starts with `old`.
fn replace_member(code: &str, old: &str, new: &str) -> String {
    let mut code = code.to_owned();
    for end in ['(', '.', ';', ')', ','] {
        code = code.replace(&format!("wasm.{old}{end}"), &format!("wasm.{new}{end}"));
    }
    code
}

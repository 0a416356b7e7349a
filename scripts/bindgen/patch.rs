//! Replaces parts of the standard library in the linked module, so that wasm-opt can remove them.
//! Rebuilding the standard library without them would require nightly Rust.
//!
//! Functions are identified by name. If a Rust release renames one, it is left as it is: the module
//! still works, and the size budget reports the growth.

use std::error::Error;

use walrus::{FunctionId, InstrSeqBuilder, Module};

/// The export that `src/wasm/float_formatter.rs` defines.
const FLOAT_FORMATTER_EXPORT: &str = "format_f64";

/// The standard float formatter, as named by the v0 and the legacy symbol mangling schemes.
const STD_FLOAT_FORMATTER_NAMES: &[&str] = &[
    "<f64 as core::fmt::Display>::fmt",
    "core::fmt::float::<impl core::fmt::Display for f64>::fmt",
];

/// The name prefixes of functions that always panic. Never add a function that can return.
const PANIC_FUNCTION_PREFIXES: &[&str] = &[
    "core::panicking::",
    "core::cell::panic_already_",
    "core::option::expect_failed",
    "core::option::unwrap_failed",
    "core::result::unwrap_failed",
    "core::slice::index::slice_index_fail",
    "core::str::slice_error_fail",
];

/// Makes `<f64 as Display>::fmt` call the engine's smaller formatter, and removes that formatter
/// from the exports.
///
/// # Errors
///
/// Fails if the module does not export the formatter, or if the two signatures differ.
pub fn replace_float_formatter(module: &mut Module) -> Result<(), Box<dyn Error>> {
    let replacement = module.exports.get_func(FLOAT_FORMATTER_EXPORT)?;
    module.exports.remove(FLOAT_FORMATTER_EXPORT)?;

    for original in find_functions(module, STD_FLOAT_FORMATTER_NAMES) {
        if module.funcs.get(original).ty() != module.funcs.get(replacement).ty() {
            return Err(format!("{FLOAT_FORMATTER_EXPORT} has the wrong signature").into());
        }
        let parameters = module.funcs.get(original).kind.unwrap_local().args.clone();
        let mut body = clear_body(module, original);
        for parameter in parameters {
            body.local_get(parameter);
        }
        body.call(replacement);
    }
    Ok(())
}

/// Makes panics trap immediately. On `wasm32-unknown-unknown`, a panic ends in the same trap and
/// its message is never printed, so the code that prepares the message has no effect.
///
/// A panic hook would no longer run. To debug with one, skip this step.
pub fn replace_panics_with_traps(module: &mut Module) {
    for function in find_functions(module, PANIC_FUNCTION_PREFIXES) {
        clear_body(module, function).unreachable();
    }
}

/// Returns the functions defined in `module` whose name starts with one of `prefixes`.
fn find_functions(module: &Module, prefixes: &[&str]) -> Vec<FunctionId> {
    let has_prefix = |name: &str| {
        let name = remove_crate_hashes(name);
        prefixes.iter().any(|prefix| name.starts_with(prefix))
    };
    module
        .funcs
        .iter_local()
        .map(|(id, _)| id)
        .filter(|&id| module.funcs.get(id).name.as_deref().is_some_and(has_prefix))
        .collect()
}

/// Removes all text in square brackets, so that `core[c5930c85]::fmt` becomes `core::fmt`.
fn remove_crate_hashes(name: &str) -> String {
    name.split('[')
        .map(|part| part.split_once(']').map_or(part, |(_hash, rest)| rest))
        .collect()
}

/// Removes all instructions from `function`, and returns a builder for its new body.
fn clear_body(module: &mut Module, function: FunctionId) -> InstrSeqBuilder<'_> {
    let function = module.funcs.get_mut(function).kind.unwrap_local_mut();
    let mut body = function.builder_mut().func_body();
    body.instrs_mut().clear();
    body
}

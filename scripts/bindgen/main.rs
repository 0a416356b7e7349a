//! Generates the engine's JavaScript bindings: `bindgen <engine.wasm> <output directory>`.
//!
//! This replaces the `wasm-bindgen` command-line tool, which takes minutes to compile because it
//! includes a test runner with an HTTP and TLS stack.

mod shrink;

use std::error::Error;
use std::fs;
use std::path::Path;

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [wasm_path, output_dir] = args.as_slice() else {
        return Err("usage: bindgen <engine.wasm> <output directory>".into());
    };
    let mut output = wasm_bindgen_cli_support::Bindgen::new()
        .web(true)?
        .typescript(true)
        // The default path uses `import.meta`, which CommonJS, classic workers and several bundlers
        // do not support. The plugin passes the module's bytes instead.
        .omit_default_module_path(true)
        .input_path(wasm_path)
        .out_name("engine")
        .generate_output()?;
    shrink::trap_on_panic(&mut output);
    shrink::clear_panic_locations(&mut output);
    let bindings = shrink::shorten_names(&mut output);
    output.emit(output_dir)?;
    fs::write(Path::new(output_dir).join("engine.js"), bindings)?;
    Ok(())
}

//! `leasehold-wasm-bindgen MODULE DIRECTORY`: writes `leasehold.js` and `leasehold_bg.wasm`.
//!
//! The generator must have exactly the version of the `wasm-bindgen` crate. Building it from the
//! same lock file guarantees that.

use wasm_bindgen_cli_support::Bindgen;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [_, module, directory] = &std::env::args().collect::<Vec<_>>()[..] else {
        return Err("usage: leasehold-wasm-bindgen MODULE DIRECTORY".into());
    };
    let mut bindgen = Bindgen::new();
    bindgen.input_path(module).out_name("leasehold").web(true)?.typescript(true);
    // Bundlers would otherwise copy the file, although the default entry point embeds it.
    bindgen.omit_default_module_path(true);
    bindgen.remove_name_section(true).remove_producers_section(true);
    Ok(bindgen.generate(directory)?)
}

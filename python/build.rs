//! Lets cargo link the extension module without maturin, which macOS needs linker flags for.

fn main() {
    pyo3_build_config::add_extension_module_link_args();
}

//! Reads the search path of a PostgreSQL URL.

/// Returns the last `search_path` that `options` sets.
pub(super) fn in_options(options: &str) -> Option<String> {
    arguments(options).into_iter().rev().find_map(|argument| {
        // The forms are `-c name=value`, `-cname=value` and `--name=value`.
        let setting = argument.strip_prefix("--").or_else(|| argument.strip_prefix("-c"));
        let (name, value) = setting.unwrap_or(&argument).split_once('=')?;
        name.replace('-', "_").eq_ignore_ascii_case("search_path").then(|| value.to_owned())
    })
}

pub(super) fn schemas(path: &str) -> Vec<String> {
    path.split(',').map(identifier).collect()
}

/// Splits at white space that no backslash escapes, like the server's `pg_split_opts`.
fn arguments(options: &str) -> Vec<String> {
    let mut arguments = Vec::new();
    let mut argument = String::new();
    let mut chars = options.chars();
    while let Some(next) = chars.next() {
        match next {
            '\\' => argument.extend(chars.next()),
            _ if next.is_ascii_whitespace() => arguments.push(std::mem::take(&mut argument)),
            _ => argument.push(next),
        }
    }
    arguments.push(argument);
    arguments
}

/// The server converts an identifier to lower case unless it is quoted.
fn identifier(text: &str) -> String {
    let text = text.trim();
    let quoted = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    quoted.map_or_else(|| text.to_ascii_lowercase(), str::to_owned)
}

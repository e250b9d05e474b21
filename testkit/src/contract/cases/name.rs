//! Names are compared as bytes, so different names never refer to the same lock.

use leasehold::Name;
use leasehold::raw::queue::AcquireResponse;

use crate::cases;
use crate::contract::{Case, Fixture};

pub(super) const CASES: &[Case] = cases![
    [Tokens]:
        unusual_names_do_not_collide,
        similar_names_do_not_collide,
        many_names_do_not_collide;
];

/// Holds all of `names` concurrently, and asserts that each is a separate lock.
fn assert_separate_locks(fixture: &mut Fixture<'_>, names: &[String]) {
    let mut held = Vec::new();
    for name in names {
        let request = fixture.request(name);
        let token = fixture.grant(&request);
        held.push((request, token));
    }
    for (request, token) in &held {
        let name = request.name.as_str();
        let holder = fixture.inspect(name).holder.expect("all locks are held");
        assert_eq!(
            (holder.fencing_token.unwrap_or(0), &holder.client_info),
            (*token, &request.client_info),
            "lock {}",
            request.name
        );
        let other = fixture.request(name);
        assert!(matches!(fixture.acquire(&other), AcquireResponse::Busy { .. }));
    }
    let mut sorted = names.to_vec();
    sorted.sort();
    let limit = u32::try_from(names.len()).expect("the count fits in u32") + 1;
    assert_eq!(fixture.list("", None, limit), sorted, "names are listed unchanged");
    for (request, _) in held.iter().rev() {
        fixture.release(request);
        assert_eq!(fixture.holder_token(request.name.as_str()), None, "lock {}", request.name);
    }
}

fn unusual_names_do_not_collide(fixture: &mut Fixture<'_>) {
    let (longest, prefix) = ("x".repeat(Name::MAX_BYTES), "x".repeat(Name::MAX_BYTES - 1));
    let emoji = "🔒".repeat(Name::MAX_BYTES / 4);
    let names = [
        "\0",
        "\0\0",
        "a\0",
        "a\0b",
        "a",
        "\n",
        "a\n",
        "\r\n",
        "\t",
        " ",
        "  ",
        "a ",
        " a",
        "🔒",
        "🔒\u{fe0f}",
        "\u{200b}",
        "\u{202e}abc",
        "\u{feff}",
        "'",
        "\"",
        "''",
        "a'b",
        "\\",
        "\\0",
        "%",
        "%00",
        "_",
        "*",
        "?",
        "{a}",
        "{}",
        "}{",
        "/",
        "//",
        "a/",
        "a/b",
        "..",
        "../a",
        "ab",
        "a:b",
        ";",
        "--",
        "NULL",
        "0",
        "00",
        "\u{10ffff}",
        "\u{7f}",
        "\u{80}",
        "${a}",
        "日本語",
        &longest,
        &prefix,
        &emoji,
    ];
    assert_separate_locks(fixture, &names.map(str::to_owned));
}

fn similar_names_do_not_collide(fixture: &mut Fixture<'_>) {
    let names = [
        "case",
        "Case",
        "CASE",
        "straße",
        "STRASSE",
        "strasse",
        "ß",
        "ẞ",
        "ss",
        "i",
        "I",
        "ı",
        "İ",
        "\u{e9}",
        "e\u{301}",
        "\u{c5}",
        "\u{212b}",
        "A\u{30a}",
        "ﬁ",
        "fi",
        "Ａ",
        "A",
        "А",
        "\u{1e69}",
        "s\u{323}\u{307}",
        "s\u{307}\u{323}",
        "①",
        "1",
        "１",
    ];
    assert_separate_locks(fixture, &names.map(str::to_owned));
}

fn many_names_do_not_collide(fixture: &mut Fixture<'_>) {
    let names: Vec<String> =
        (0..crate::scaled(200, 2000)).map(|index| format!("name-{index}")).collect();
    assert_separate_locks(fixture, &names);
}

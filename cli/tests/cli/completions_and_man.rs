//! Shell completions and manual pages.

use crate::support::Fixture;

#[test]
fn completions_are_generated_for_every_shell() {
    let fixture = Fixture::new();
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let output = fixture.run(["completions", shell]);
        assert_eq!(output.code(), Some(0), "{output:?}");
        for expected in
            ["run", "elect", "ls", "show", "completions", "max-hold", "observe", "store"]
        {
            assert!(output.stdout_text().contains(expected), "{shell} lacks {expected}");
        }
        assert!(!output.stdout_text().contains("__killer"));
    }
}

#[test]
fn bash_completes_a_subcommand() {
    let fixture = Fixture::new();
    let script = r#"
        eval "$("$LEASEHOLD" completions bash)" || exit 1
        COMP_WORDS=(leasehold ru) COMP_CWORD=1
        _leasehold leasehold ru leasehold
        echo "${COMPREPLY[*]}""#;
    let mut command = std::process::Command::new("bash");
    command.args(["-c", script]);
    fixture.configure(&mut command);
    let output = crate::support::TestProcess::start(command).finish();
    assert_eq!((output.code(), output.stdout_text()), (Some(0), "run"), "{output:?}");
}

#[test]
fn every_command_has_a_man_page() {
    let fixture = Fixture::new();
    for (command, title, expected) in [
        ("", ".TH leasehold 1", "leasehold\\-run(1)"),
        ("run", ".TH leasehold-run 1", "Exit status"),
        ("elect", ".TH leasehold-elect 1", "value_hex"),
        ("cron", ".TH leasehold-cron 1", "LEASEHOLD_TICK"),
        ("ls", ".TH leasehold-ls 1", "prefix"),
        ("show", ".TH leasehold-show 1", "remaining_ttl_ms"),
        ("jobs", ".TH leasehold-jobs 1", "overdue_since"),
        ("sagas", ".TH leasehold-sagas 1", "abandoned"),
        #[cfg(feature = "top")]
        ("top", ".TH leasehold-top 1", "filter"),
        #[cfg(feature = "serve")]
        ("serve", ".TH leasehold-serve 1", "LEASEHOLD_WRITE_TOKEN"),
        ("request-release", ".TH leasehold-request-release 1", "grace"),
        ("force-release", ".TH leasehold-force-release 1", "fencing"),
        ("doctor", ".TH leasehold-doctor 1", "severity"),
        #[cfg(feature = "sql")]
        ("migrate", ".TH leasehold-migrate 1", "print"),
        ("reshard", ".TH leasehold-reshard 1", "force"),
        ("advise", ".TH leasehold-advise 1", "consistency"),
        ("completions", ".TH leasehold-completions 1", "shell"),
        ("man", ".TH leasehold-man 1", "page"),
    ] {
        let args = if command.is_empty() { vec!["man"] } else { vec!["man", command] };
        let output = fixture.run(args);
        assert_eq!(output.code(), Some(0), "{output:?}");
        let page = output.stdout_text();
        assert!(page.to_lowercase().contains(&title.to_lowercase()), "{command}: {page}");
        assert!(page.to_lowercase().contains(&expected.to_lowercase()), "{command}: {page}");
    }
}

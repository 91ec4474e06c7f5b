//! The page on CAP shows what the command prints.

use std::process::Command;

const PAGE: &str = include_str!("../../../../docs/cap.md");

#[test]
fn the_tables_of_the_page_are_the_output_of_the_command() {
    let output = Command::new(env!("CARGO_BIN_EXE_synod-cap")).output();
    let output = output.expect("the program starts");
    assert!(output.status.success(), "{output:?}");
    let printed = String::from_utf8_lossy(&output.stdout);
    let tables = PAGE.find("### ").map(|begin| &PAGE[begin..]);
    let tables = tables.and_then(|rest| rest.split("\n## ").next());
    assert_eq!(
        tables.map(str::trim),
        Some(printed.trim()),
        "paste this into docs/cap.md, and check the page's conclusions:\n\n{printed}"
    );
}

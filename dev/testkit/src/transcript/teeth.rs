//! Shows that the runner, with the words of a protocol, detects errors in transcripts.

use super::stage::Play;
use super::{Mode, SAID, tell};

const MODES: [Mode; 2] = [Mode::Check, Mode::Rewrite];

/// Defines the tests of [`Teeth`] for a [`Play`].
#[macro_export]
macro_rules! teeth {
    ($play:ty, $teeth:expr) => {
        $crate::teeth!($play, $teeth;
            a_story_that_is_right_passes_and_is_not_rewritten
            differences_are_shown
            wrong_claims_fail_and_are_not_rewritten
            a_story_without_outputs_or_claims_fails
            a_wrong_command_is_an_error_with_its_line
        );
    };
    ($play:ty, $teeth:expr; $($test:ident)+) => {
        $(#[test]
        fn $test() {
            $teeth.$test::<$play>();
        })+
    };
}

/// A correct transcript, and errors to put into it.
pub struct Teeth {
    /// A comment, `start`, further commands of which the last has at least two outputs, and one
    /// claim.
    pub story: &'static str,
    /// A claim that holds directly after `start`.
    pub first_claim: &'static str,
    /// Claims that are false or malformed at the end of the story.
    pub wrong_claims: &'static [&'static str],
    /// Commands that are malformed or have no effect at the end of the story.
    pub wrong_commands: &'static [&'static str],
}

#[allow(missing_docs, reason = "the name of a test says what must hold")]
impl Teeth {
    pub fn a_story_that_is_right_passes_and_is_not_rewritten<P: Play>(&self) {
        for mode in MODES {
            assert_eq!(run::<P>(self.story, mode).as_deref(), Ok(self.story));
        }
    }

    pub fn differences_are_shown<P: Play>(&self) {
        let lines = self.lines();
        let last = lines.len() - 2;
        let command = lines[..last].iter().rposition(|it| !it.starts_with(SAID));
        let command = command.unwrap();
        let [same, said] = [last - 1, last].map(|index| &lines[index][SAID.len()..]);
        let why = failure::<P>(&self.with(last, &["> other"]));
        let place = format!("story.txt:{}: {}\n", command + 1, lines[command]);
        let diff = format!("\n      {same}\n    - other\n    + {said}\n");
        assert!(why.starts_with(&place) && why.contains(&diff), "{why}");
        failure::<P>(&self.with(last, &[]));
        failure::<P>(&self.with(last, &[lines[last], lines[last]]));
        failure::<P>(&self.with(1, &[lines[1], "> starts"]));
    }

    pub fn wrong_claims_fail_and_are_not_rewritten<P: Play>(&self) {
        for claim in self.wrong_claims {
            let text = self.with(self.lines().len() - 1, &[&format!("expect {claim}")]);
            for mode in MODES {
                let why = run::<P>(&text, mode).expect_err(claim);
                assert!(why.starts_with("story.txt:"), "{why}");
            }
        }
    }

    pub fn a_story_without_outputs_or_claims_fails<P: Play>(&self) {
        let lines = self.lines();
        let commands = lines.iter().filter(|line| !line.starts_with(SAID));
        let bare = String::from_iter(commands.map(|line| format!("{line}\n")));
        assert!(failure::<P>(&bare).contains("SYNOD_REGENERATE=1"));
        assert_eq!(run::<P>(&bare, Mode::Rewrite).as_deref(), Ok(self.story));

        let why = failure::<P>(&self.with(lines.len() - 1, &[]));
        assert!(why.contains("claims nothing"), "{why}");
        let why = failure::<P>(&format!("{}\nexpect {}\n", lines[1], self.first_claim));
        assert!(why.contains("nothing is said"), "{why}");
    }

    pub fn a_wrong_command_is_an_error_with_its_line<P: Play>(&self) {
        let lines = self.lines();
        let last = lines.len() - 1;
        let anywhere = [
            "dance",
            "crash",
            "drop * -> *",
            "step",
            "back to yesterday",
            "pass 5",
            "pass many ms",
            lines[1],
        ];
        for command in anywhere.iter().chain(self.wrong_commands) {
            let why = failure::<P>(&self.with(last, &[command, lines[last]]));
            let place = format!("story.txt:{}: {command}\n    ", last + 1);
            assert!(why.starts_with(&place) && why.len() > place.len(), "{why}");
        }
        for start in [&[][..], &["start"], &["> hello", lines[1]]] {
            let why = failure::<P>(&self.with(1, start));
            assert!(why.starts_with("story.txt:2: "), "{why}");
        }
        assert!(failure::<P>(&format!("> hello\n{}", self.story)).starts_with("story.txt:1: "));
    }

    fn lines(&self) -> Vec<&'static str> {
        self.story.lines().collect()
    }

    /// Returns the story with other lines in place of one.
    fn with(&self, index: usize, others: &[&str]) -> String {
        let lines = self.lines();
        let changed = [&lines[..index], others, &lines[index + 1..]].concat();
        changed.join("\n") + "\n"
    }
}

fn run<P: Play>(text: &str, mode: Mode) -> Result<String, String> {
    tell::<P>("story.txt", text, mode, None)
}

fn failure<P: Play>(text: &str) -> String {
    run::<P>(text, Mode::Check).expect_err("this story must fail")
}

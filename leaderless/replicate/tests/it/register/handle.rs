//! The errors of the handle, when a call ends without its event.

use synod_core::io::{Calls, Completion, NoEvent};
use synod_replicate::register::Registers;

use super::*;

type Reply = Result<Ticket, Error>;

/// A driver that ends each call in this way.
struct Failing(NoEvent<Reply>);

impl Calls<Abd> for Failing {
    fn call(&self, _: Command) -> Completion<Event, Reply> {
        Box::pin(std::future::ready(Err(self.0.clone())))
    }
}

#[tokio::test]
async fn only_an_interrupted_write_may_have_an_effect() {
    let refused = NoEvent::Replied(Err(Error::Busy(9)));
    let cases = [
        (NoEvent::Unknown, Error::Stopped, Error::Unknown),
        (NoEvent::Stopped, Error::Stopped, Error::Stopped),
        (NoEvent::Busy(7), Error::Busy(7), Error::Busy(7)),
        (refused, Error::Busy(9), Error::Busy(9)),
    ];
    for (ending, of_read, of_write) in cases {
        assert_eq!(of_write.may_have_effect(), ending == NoEvent::Unknown);
        let registers = Registers::new(Failing(ending));
        assert_eq!(registers.read("k").await, Err(of_read));
        assert_eq!(registers.write("k", "v").await, Err(of_write));
    }
}

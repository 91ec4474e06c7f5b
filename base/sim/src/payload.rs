//! Messages of any protocol as one type.

use alloc::rc::Rc;
use core::any::Any;
use core::fmt;

use synod_core::NodeId;

/// A message that the simulator can carry.
pub trait Payload: Clone + fmt::Debug + PartialEq {
    /// Erases the type. `vow` is the term and receiver of the vote or promise, if the message is
    /// one.
    fn pack(self, vow: Option<(u64, NodeId)>) -> AnyMessage;

    /// Returns the message, without a copy if it was sent once.
    fn unpack(message: AnyMessage) -> Self;

    /// Returns a reference to the message.
    fn of(message: &AnyMessage) -> &Self;
}

impl<M: Clone + fmt::Debug + PartialEq + 'static> Payload for M {
    fn pack(self, vow: Option<(u64, NodeId)>) -> AnyMessage {
        let message = Rc::new(self);
        AnyMessage { message, vow }
    }

    fn unpack(message: AnyMessage) -> Self {
        let message: Rc<dyn Any> = message.message;
        let message = message.downcast().expect("a run has messages of one type");
        Rc::unwrap_or_clone(message)
    }

    fn of(message: &AnyMessage) -> &Self {
        let message: &dyn Any = &*message.message;
        let message = message.downcast_ref();
        message.expect("a run has messages of one type")
    }
}

/// A message of any protocol.
#[derive(Clone)]
pub struct AnyMessage {
    message: Rc<dyn Content>,
    vow: Option<(u64, NodeId)>,
}

trait Content: Any + fmt::Debug {
    fn equals(&self, other: &dyn Any) -> bool;
}

impl<M: PartialEq + fmt::Debug + 'static> Content for M {
    fn equals(&self, other: &dyn Any) -> bool {
        other.downcast_ref() == Some(self)
    }
}

impl AnyMessage {
    /// Returns the term and the receiver of the vote or promise, if the message is one.
    pub(crate) const fn vow(&self) -> Option<(u64, NodeId)> {
        self.vow
    }
}

impl PartialEq for AnyMessage {
    fn eq(&self, other: &Self) -> bool {
        self.message.equals(&*other.message)
    }
}

impl fmt::Debug for AnyMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.message.fmt(f)
    }
}

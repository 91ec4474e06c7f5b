//! The sessions in the replicated keys. Any node can run any of these calls, also twice.
//!
//! The login and the cart are two keys. A deletion keeps a concurrent write, so in one key a late
//! change of the cart would log the user in again.

use std::collections::BTreeSet;

use synod_replicate::{Error, Seen, Values, Versions};

#[derive(Clone)]
pub(crate) struct Sessions(pub Values);

/// The secret in the cookie of a browser.
#[derive(Clone, Copy)]
pub(crate) struct SessionId(pub u128);

pub(crate) struct Session {
    pub user: String,
    pub cart: BTreeSet<String>,
    seen: Seen,
}

impl Sessions {
    pub(crate) async fn log_in(&self, id: SessionId, user: String) -> Result<(), Error> {
        self.0.write(id.login_key(), user, &Seen::default()).await?;
        Ok(())
    }

    /// Returns `None` if the user is logged out. An error says nothing about that.
    pub(crate) async fn load(&self, id: SessionId) -> Result<Option<Session>, Error> {
        let (login, cart) =
            tokio::try_join!(self.0.read(id.login_key()), self.0.read(id.cart_key()))?;
        Ok(login.latest().map(|user| Session {
            user: String::from_utf8_lossy(user).into(),
            cart: merge(&cart),
            seen: cart.seen().clone(),
        }))
    }

    /// Replaces the carts that `session` was merged from.
    pub(crate) async fn save(&self, id: SessionId, session: Session) -> Result<(), Error> {
        let lines = Vec::from_iter(session.cart).join("\n");
        self.0.write(id.cart_key(), lines, &session.seen).await?;
        Ok(())
    }

    pub(crate) async fn log_out(&self, id: SessionId) -> Result<(), Error> {
        for key in [id.login_key(), id.cart_key()] {
            let versions = self.0.read(&key).await?;
            self.0.delete(&key, versions.seen()).await?;
        }
        Ok(())
    }
}

impl SessionId {
    pub(crate) fn random() -> Result<Self, getrandom::Error> {
        let mut secret = [0; 16];
        getrandom::fill(&mut secret)?;
        Ok(Self(u128::from_le_bytes(secret)))
    }

    pub(crate) fn login_key(self) -> String {
        format!("login/{:x}", self.0)
    }

    pub(crate) fn cart_key(self) -> String {
        format!("cart/{:x}", self.0)
    }
}

/// Returns the items of all carts that were written without seeing each other.
fn merge(carts: &Versions) -> BTreeSet<String> {
    let texts = carts.values().iter().flat_map(|cart| str::from_utf8(cart));
    texts.flat_map(str::lines).map(String::from).collect()
}

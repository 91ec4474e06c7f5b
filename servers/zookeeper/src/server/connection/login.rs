//! The logins of a connection: by an auth request, by SASL, and by a certificate.

use bytes::Bytes;

use super::Connection;
use crate::acl::{Scheme, sasl};
use crate::config::Config;
use crate::server::report::CloseReason;
use crate::wire::{ErrorCode, Response};

impl Connection {
    /// Adds the subject of the client's certificate to the identities.
    pub(in crate::server) fn identify(
        &mut self,
        subject: &str,
        config: &Config,
    ) -> Result<(), CloseReason> {
        let added = config.add_login(&mut self.sender.caller, Scheme::X509, subject);
        added.map_err(|_| CloseReason::AuthFailed)
    }

    pub(super) fn answer_auth(
        &mut self,
        scheme: &str,
        credentials: &[u8],
        config: &Config,
    ) -> Result<Response, ErrorCode> {
        let super_digest = config.super_digest.as_deref();
        match self
            .sender
            .caller
            .authenticate(scheme, credentials, super_digest)
        {
            Ok(()) => Ok(Response::Auth),
            Err(_) => self.fail_login(CloseReason::AuthFailed),
        }
    }

    pub(super) fn answer_sasl(
        &mut self,
        token: &[u8],
        config: &Config,
    ) -> Result<Response, ErrorCode> {
        if sasl::is_kerberos(token) {
            return self.fail_login(CloseReason::Kerberos);
        }
        // ZooKeeper answers so if SASL is not configured.
        let Some(users) = &config.sasl_users else {
            return Ok(Response::Sasl(None));
        };
        let answer = match self.sasl.step(token, users) {
            Ok(answer) => answer,
            Err(why) => return self.fail_login(CloseReason::SaslFailed(why)),
        };
        let caller = &mut self.sender.caller;
        if let Some(user) = &answer.user
            && config.add_login(caller, Scheme::Sasl, user).is_err()
        {
            return self.fail_login(CloseReason::AuthFailed);
        }
        Ok(Response::Sasl(Some(Bytes::from(answer.token))))
    }

    fn fail_login(&mut self, reason: CloseReason) -> Result<Response, ErrorCode> {
        self.become_closing(reason);
        Err(ErrorCode::AuthFailed)
    }
}

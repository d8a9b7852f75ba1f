//! Handles controls and engine replies before the connection is open.

use super::replies::OnReply;
use super::{Connection, Phase};
use crate::codec::{Array, Map, array_of_str16};
use crate::error::ProtocolError;
use crate::failover::known_hosts;
use crate::handshake::{Login, server_properties};
use crate::spec::Control;
use crate::spec::connection::{CloseCode, CloseOk, OpenOk, Secure, Start, Tune};
use fairlead_kernel::ids::{SessionId, Time};
use fairlead_kernel::refusal::Refusal;
use fairlead_kernel::session::Reply;
use std::mem::replace;

/// The session id for requests that concern the whole connection.
const CONNECTION: SessionId = SessionId(0);

impl Connection {
    pub(super) fn send_start(&mut self) {
        let properties = server_properties(&self.config);
        let Phase::AwaitStartOk(phase) = &self.phase else { return };
        let names: Vec<&str> = phase.sasl.offered().collect();
        let (mechanisms, locales) = (array_of_str16(&names), array_of_str16(&["en_US"]));
        self.send_control(
            0,
            &Start {
                server_properties: Some(Map::from_content(&properties)),
                mechanisms: Some(Array::from_content(&mechanisms)),
                locales: Some(Array::from_content(&locales)),
            },
        );
    }

    /// Handles a control before connection.open-ok.
    pub(super) fn handshake_control(&mut self, control: &Control<'_>) -> Result<(), ProtocolError> {
        match (replace(&mut self.phase, Phase::InTransition), control) {
            (_, Control::ConnectionClose(_)) => {
                self.send_control(0, &CloseOk);
                self.phase = Phase::Closed;
            }
            (phase, Control::ConnectionHeartbeat(_)) => self.phase = phase,
            (Phase::AwaitStartOk(phase), Control::ConnectionStartOk(control)) => {
                self.continue_login(phase.start_ok(control)?);
            }
            (Phase::AwaitSecureOk(phase), Control::ConnectionSecureOk(control)) => {
                self.continue_login(phase.secure_ok(control)?);
            }
            (Phase::AwaitTuneOk(phase), Control::ConnectionTuneOk(control)) => {
                let next = phase.tune_ok(control, &self.config)?;
                self.frame_max = next.tuned().frame_max;
                self.timers.set_heartbeat(next.tuned().heartbeat, 1);
                // The first interval starts now, and other frames do not count as heartbeats.
                self.timers.sent();
                self.phase = Phase::AwaitOpen(next);
            }
            (Phase::AwaitOpen(phase), Control::ConnectionOpen(control)) => {
                let (next, request) = phase.open(control);
                self.phase = Phase::AwaitVirtualHost(next);
                self.ask(CONNECTION, request, None, OnReply::VirtualHostEntered);
            }
            (phase, control) => {
                self.phase = phase;
                let text = format!("unexpected {} at this step of the connection handshake", control.name());
                return Err(ProtocolError::connection(CloseCode::FRAMING_ERROR, text));
            }
        }
        Ok(())
    }

    /// Handles the engine's answer about the login.
    pub(super) fn authenticated(&mut self, result: Result<Reply, Refusal>, now: Time) {
        let phase = match replace(&mut self.phase, Phase::InTransition) {
            Phase::AwaitLoginResult(phase) => phase,
            other => {
                self.phase = other;
                return;
            }
        };
        match phase.resume(result) {
            Ok(login) => self.continue_login(login),
            Err(error) => self.close(error, now),
        }
    }

    fn continue_login(&mut self, login: Login) {
        match login {
            Login::Asked(next, request) => {
                self.phase = Phase::AwaitLoginResult(next);
                self.ask(CONNECTION, request, None, OnReply::Authenticated);
            }
            Login::Challenged(next, challenge) => {
                self.phase = Phase::AwaitSecureOk(next);
                self.send_control(0, &Secure { challenge: Some(&challenge) });
            }
            Login::Succeeded(next) => {
                self.phase = Phase::AwaitTuneOk(next);
                self.send_control(
                    0,
                    &Tune {
                        channel_max: Some(self.config.channel_max),
                        max_frame_size: Some(self.config.frame_max),
                        heartbeat_min: Some(0),
                        heartbeat_max: Some(self.config.heartbeat_max),
                    },
                );
            }
        }
    }

    /// Handles the engine's answer about the virtual host.
    pub(super) fn virtual_host_entered(&mut self, result: Result<Reply, Refusal>, now: Time) {
        let mut phase = match replace(&mut self.phase, Phase::InTransition) {
            Phase::AwaitVirtualHost(phase) => phase,
            other => {
                self.phase = other;
                return;
            }
        };
        match result {
            Ok(_) => {
                self.opened = Some(Box::new(phase.entered()));
                self.phase = Phase::Open;
                self.timers.clear_deadline();
                self.send_open_ok();
            }
            Err(
                refusal @ (Refusal::ForbiddenHost(_) | Refusal::NoPermissions(_) | Refusal::TooMany { .. }),
            ) => {
                self.refuse_connection(CloseCode::CONNECTION_FORCED, &refusal, now);
            }
            Err(refusal) => {
                let again = if let Refusal::NoVirtualHost(_) = refusal { phase.or_default() } else { None };
                match again {
                    Some(request) => {
                        self.phase = Phase::AwaitVirtualHost(phase);
                        self.ask(CONNECTION, request, None, OnReply::VirtualHostEntered);
                    }
                    None => self.refuse_connection(CloseCode::INVALID_PATH, &refusal, now),
                }
            }
        }
    }

    fn send_open_ok(&mut self) {
        let urls = self.config.failover.as_ref().map(|failover| failover.known_hosts()).unwrap_or_default();
        let hosts = known_hosts(&urls, self.frame_max);
        self.send_control(0, &OpenOk { known_hosts: hosts.as_deref().map(Array::from_content) });
    }

    fn refuse_connection(&mut self, code: CloseCode, refusal: &Refusal, now: Time) {
        self.close(ProtocolError::connection(code, refusal.to_string()), now);
    }
}

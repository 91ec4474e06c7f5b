//! A node of `synod-gossip`, with its defaults.

use synod_core::machine::Output;
use synod_core::{Instant, Machine};
use synod_gossip::machine::{Config, Event, Packet, Swim};
use synod_gossip::{Change, Life};

use crate::node::{Host, Input, Node, SEED, Setup, address_of, index_of};

pub(crate) fn create(setup: Setup) -> Box<dyn Node> {
    let mut config = Config::builder("shop", format!("api-{}", setup.index));
    if setup.index != SEED {
        config = config.seeds([address_of(SEED).into()]);
    }
    let config = config.build(address_of(setup.index).into());
    let config = config.expect("valid settings");
    Box::new(Swim::new(config, Life(setup.random), setup.now))
}

impl Node for Swim {
    fn handle(&mut self, now: Instant, input: &Input, host: &mut dyn Host) {
        match input {
            Input::Start => {}
            Input::Packet { from, bytes } => {
                let peer = address_of(*from).into();
                let bytes = bytes.clone();
                self.step(now, Packet { peer, bytes }.into());
            }
            Input::Tick => self.tick(now),
        }
        while let Some(output) = self.poll() {
            match output {
                Output::Send(sent) => host.send(index_of(sent.message.peer), &sent.message.bytes),
                Output::Event(Event::Change(Change::Up(member))) => {
                    host.report(index_of(member.address()), true);
                }
                Output::Event(Event::Change(Change::Down(member))) => {
                    host.report(index_of(member.address()), false);
                }
                _ => {}
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        Machine::deadline(self).map(|wake| wake.at)
    }
}

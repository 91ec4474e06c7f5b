//! Tasks that acquire, write and release, and an operator who breaks locks and sets clocks.

use std::collections::BTreeMap;

use synod_core::Machine as _;
use synod_core::io::Ticketed as _;
use synod_core::machine::{Rng, Ticket, mix};
use synod_lock::client::{Call, Command, Event, LockClient, Message};
use synod_lock::protocol::{ClaimId, Operation, Outcome, Owner, Request};
use synod_lock::{Fence, Mode, ServerError, Token};
use synod_sim::{Fault, Kind, Plan, Scenario, ScenarioFactory, SimContext};

use super::claims::Claim;
use super::node::{NodeEvent, message_of};
use super::resource::{Resource, Write};
use super::rules::{Bug, LOSS, RECOVERY, TICKETS, ensure};
use super::server::Server;
use super::setup::{CLOSING, Locks, MILLI, Setup, delay};

const TASKS_PER_CLIENT: usize = 2;

pub(crate) type Context<'a> = SimContext<'a, Locks, Timer>;

pub(crate) struct Workload;

impl ScenarioFactory<Locks> for Workload {
    type Scene<'a> = Run;

    fn scene(&self, _: &Locks, plan: &Plan) -> Run {
        let (setup, mut rng) = (Setup::of(plan), Rng::new(mix(plan.seed, 102)));
        let server = |_| Server::new(setup, plan.drift_ppm, &mut rng);
        Run {
            setup,
            servers: (0..setup.servers).map(server).collect(),
            claims: Vec::new(),
            tickets: BTreeMap::new(),
            resources: BTreeMap::new(),
            grants: 0,
        }
    }

    fn plays(&self, fault: Fault) -> bool {
        use Fault::{Burst, FullDisk, Learner, SlowDisk, Transfer};
        !matches!(fault, Burst | FullDisk | Learner | SlowDisk | Transfer)
    }
}

pub(crate) struct Run {
    setup: Setup,
    servers: Vec<Server>,
    /// All claims so far. The index is the [`ClaimId`].
    claims: Vec<Claim>,
    /// The claims of the open tickets of each node.
    tickets: BTreeMap<(usize, Ticket), usize>,
    resources: BTreeMap<String, Resource>,
    grants: u64,
}

pub(crate) enum Timer {
    Acquire { node: usize },
    Work { claim: usize },
    Release { claim: usize },
    CheckCleanup { claim: usize },
    Write(Write),
    Operate { count: u64 },
}

impl Run {
    fn command(&mut self, context: &mut Context<'_>, claim: usize, command: Command) {
        let node = self.claims[claim].node;
        let now = context.local(node);
        let client = context.machine_mut(node).unwrap().client.as_mut().unwrap();
        let ticket = client.call(now, command).unwrap();
        let is_new = self.tickets.insert((node, ticket), claim).is_none();
        ensure(context, TICKETS, is_new, &ticket);
        context.stir(node);
    }

    fn acquire(&mut self, context: &mut Context<'_>, node: usize) {
        let claim = self.claims.len();
        let id = ClaimId(claim as u64);
        let mut new = Claim::new(id, node, context.now(), &self.setup, context.stream(id.0));
        if new.rng.chance(200_000) {
            context.later_on(
                node,
                delay(&mut new.rng, &[1, 20, 500]),
                Timer::Release { claim },
            );
        }
        let command = Command::Acquire(id, new.request.clone());
        self.claims.push(new);
        self.command(context, claim, command);
    }

    fn on_grant(&mut self, context: &mut Context<'_>, claim: usize, token: Token) {
        let holder = &mut self.claims[claim];
        let (id, name) = (holder.id, holder.request.name.clone());
        self.grants += 1;
        let rank = if self.setup.is_linearizable {
            self.servers[0].ledgers[&name].grants[&(id, token)]
        } else if self.setup.has_ordered_clock_tokens() {
            context.mark("grants with ordered tokens from clocks");
            self.grants
        } else {
            token.0
        };
        let fence = Fence::new(name, token, holder.request.mode == Mode::Exclusive);
        holder.on_grant(context, Write { fence, rank });
        let hold = delay(&mut holder.rng, &[5, 5, 100, 500, 2_500]);
        context.later_on(holder.node, hold, Timer::Release { claim });
        self.claims[claim].check_grant(context, &self.setup, &self.claims);
        self.command(context, claim, Command::AwaitLoss(id));
        self.work(context, claim);
    }

    /// Writes even after a loss, as a holder does that was paused after its last check.
    fn work(&mut self, context: &mut Context<'_>, claim: usize) {
        let holder = &mut self.claims[claim];
        if holder.ended.is_some() {
            return;
        }
        let is_invalid = holder.belief(context).is_none();
        if holder.was_invalid || holder.is_loss_delivered {
            ensure(
                context,
                LOSS,
                is_invalid && holder.is_loss_delivered,
                holder,
            );
        }
        holder.was_invalid = is_invalid;
        if self.setup.has_bounded_drift() {
            holder.check_deadline(context, &self.servers);
        }
        let write = Timer::Write(holder.grant.clone().unwrap());
        context.later(delay(&mut holder.rng, &[1, 1, 1, 3_000]), write);
        context.later_on(holder.node, 100 * MILLI, Timer::Work { claim });
        // After a jump during a pause, the simulator sets the timer only at the next step.
        context.stir(holder.node);
    }

    fn release(&mut self, context: &mut Context<'_>, claim: usize) {
        let own = &self.claims[claim];
        if own.ended.is_some() {
            return;
        }
        // A reader leaves it to the recall to admit a writer.
        let writes = |other: &Claim| {
            other.waits()
                && other.request.name == own.request.name
                && other.request.mode == Mode::Exclusive
        };
        let holds = own.belief(context).is_some();
        if holds && own.request.mode == Mode::ReadLease && self.claims.iter().any(writes) {
            return context.later_on(own.node, 200 * MILLI, Timer::Release { claim });
        }
        if !holds || context.subject().bug() != Some(Bug::RenewalOutlivesHolder) {
            self.command(context, claim, Command::Release(own.id));
        }
        self.claims[claim].was_invalid = !holds;
        self.end(context, claim);
    }

    fn end(&mut self, context: &mut Context<'_>, claim: usize) {
        let Claim {
            node,
            ref mut ended,
            ref mut rng,
            ..
        } = self.claims[claim];
        if ended.is_none() {
            *ended = Some(context.local(node));
            context.later(200 * MILLI, Timer::CheckCleanup { claim });
            context.later_on(node, delay(rng, &[10, 500, 2_000]), Timer::Acquire { node });
        }
    }

    fn on_event(&mut self, context: &mut Context<'_>, node: usize, event: &Event) {
        let Some(claim) = self
            .tickets
            .remove(&(node, LockClient::ends(event).unwrap()))
        else {
            return ensure(context, TICKETS, false, event);
        };
        match event {
            Event::Acquired(_, Ok(token)) => self.on_grant(context, claim, *token),
            Event::Acquired(_, Err(error)) => {
                self.claims[claim].check_failure(context, error);
                self.end(context, claim);
            }
            Event::Lost(_, lost) => self.claims[claim].on_loss(context, &self.setup, lost),
            Event::Released(_, Ok(())) => {}
            Event::Released(_, Err(_)) => context.mark("releases unconfirmed"),
        }
    }

    fn on_call(&mut self, context: &mut Context<'_>, server: usize, call: Call) {
        if context.subject().bug() == Some(Bug::NoReleaseAfterFailure)
            && matches!(call.request.operation, Operation::Release(how) if how.used == Token(0))
        {
            return;
        }
        let owner = call.request.owner;
        let claim = &mut self.claims[owner.claim.0 as usize];
        claim.on_call(context, &call);
        let way = (server, claim.node);
        let chance = context.plan().lost_answers_per_million;
        let result = match self.execute(context, server, &call.request) {
            None => Err(ServerError::Unreachable("it has lost its data".into())),
            Some(_)
                if context
                    .strikes(Kind::AnswerLost, way, call.round, chance)
                    .is_some() =>
            {
                Err(ServerError::Unknown("connection reset".into()))
            }
            Some(outcome) => Ok(outcome),
        };
        self.send(context, server, owner, Message::Reply(call, result));
    }

    fn execute(
        &mut self,
        context: &mut Context<'_>,
        server: usize,
        request: &Request,
    ) -> Option<Outcome> {
        let applied = self.servers[server].execute(context, request)?;
        for notice in applied.notices {
            self.send(context, server, notice.owner, message_of(notice));
        }
        Some(applied.outcome)
    }

    fn send(&self, context: &mut Context<'_>, server: usize, to: Owner, message: Message) {
        let client = context.id(self.claims[to.claim.0 as usize].node);
        context.call(server, (client, message));
    }

    /// Lets one server remove expired leases. Sometimes steps its clock, or breaks one of its leases.
    fn operate(&mut self, context: &mut Context<'_>, count: u64) {
        context.later(200 * MILLI, Timer::Operate { count: count + 1 });
        let server = count as usize % self.servers.len();
        for owner in self.servers[server].expire(context) {
            self.send(context, server, owner, Message::Wake(owner));
        }
        let Some(mut rng) = context.strikes(Kind::Own, (server, 0), count, 200_000) else {
            return;
        };
        let server = &mut self.servers[server];
        if self.setup.steps_clocks && rng.chance(700_000) {
            server.step_clock(context, &mut rng);
        } else if self.setup.breaks_locks
            && let Some(request) = server.draw_break(server.now(context), &mut rng)
        {
            self.claims[request.owner.claim.0 as usize].is_broken = true;
            for server in (0..self.servers.len()).filter(|_| rng.chance(800_000)) {
                self.execute(context, server, &request);
            }
        }
    }
}

impl Scenario<Locks> for Run {
    type Item = Timer;

    fn on_start(&mut self, context: &mut Context<'_>) {
        self.operate(context, 0);
    }

    fn on_timer(&mut self, context: &mut Context<'_>, timer: Timer) {
        match timer {
            Timer::Acquire { .. } if context.now() >= CLOSING => {}
            Timer::Acquire { node } => self.acquire(context, node),
            Timer::Work { claim } => self.work(context, claim),
            Timer::Release { claim } => self.release(context, claim),
            Timer::CheckCleanup { claim } => {
                self.claims[claim].check_cleanup(context, &self.servers)
            }
            Timer::Write(write) => {
                let resource = self.resources.entry(write.fence.name().into());
                resource.or_default().write(context, &write);
            }
            Timer::Operate { count } => self.operate(context, count),
        }
    }

    fn event(&mut self, context: &mut Context<'_>, node: usize, event: NodeEvent) {
        match event {
            NodeEvent::Client(event) => self.on_event(context, node, &event),
            NodeEvent::Server(call) => self.on_call(context, node, call),
        }
    }

    fn on_node_start(&mut self, context: &mut Context<'_>, node: usize) {
        if node >= self.servers.len() {
            for _ in 0..TASKS_PER_CLIENT {
                let soon = delay(context.rng_of(node), &[200]);
                context.later_on(node, soon, Timer::Acquire { node });
            }
        }
    }

    fn on_node_crash(&mut self, context: &mut Context<'_>, node: usize) {
        if let Some(server) = self.servers.get_mut(node)
            && let Some(mut rng) =
                context.strikes(Kind::Own, (node, 1), context.life(node), 1_000_000)
        {
            server.crash(context, &mut rng);
        }
        self.tickets.retain(|(owner, _), _| *owner != node);
        for claim in &mut self.claims {
            if claim.node == node && claim.ended.is_none() {
                claim.ended = Some(context.local(node));
                context.mark(if claim.grant.is_some() {
                    "holders crashed"
                } else {
                    "waiters crashed"
                });
            }
        }
    }

    /// Directs the faults for leaders at a holder.
    fn leads(&self, _: &Context<'_>) -> Option<usize> {
        let holds = |claim: &&Claim| claim.grant.is_some() && claim.ended.is_none();
        self.claims.iter().rfind(holds).map(|claim| claim.node)
    }

    fn pending_work(&self, context: &Context<'_>) -> Option<String> {
        if context.now() < CLOSING {
            return Some("claims still begin".into());
        }
        let open = self.claims.iter().find(|claim| claim.ended.is_none());
        let timer = (0..context.size()).find_map(|node| context.machine(node)?.deadline());
        let server = self.servers.iter().position(|server| !server.is_empty());
        let tickets = &self.tickets;
        let is_pending =
            open.is_some() || timer.is_some() || server.is_some() || !tickets.is_empty();
        (is_pending && context.subject().checks(RECOVERY)).then(|| {
            format!("claim {open:?}, timer {timer:?}, server {server:?}, tickets {tickets:?}")
        })
    }
}

//! The first phase of a start: the settings are checked, and nothing is created.

use synod_core::{LogStorage, NodeId};
use synod_node::ApplyOn;
use synod_node::stream::StreamConfigBuilder;

use crate::endpoint::Rules;
use crate::engine::App;
use crate::error::StartError;
use crate::membership::Setup;
use crate::release::{FORMAT_2, LONG_KEYS, RISING_TOKENS, SECRET};
use crate::runtime::Runtime;
use crate::server::builder::{Adjustments, ServerBuilder, WrapStorage, adjusted, ignored_settings};
use crate::server::protocol::Builders;
use crate::server::settings::{Settings, exposure, validation};
use crate::verification::Divergence;

/// A server whose settings are valid, as far as that is known without its directory.
pub(super) struct Checked {
    pub(super) runtime: Runtime,
    pub(super) settings: Settings,
    pub(super) rules: Rules,
    pub(super) app: Box<dyn App>,
    pub(super) setup: Setup,
    pub(super) builders: PendingBuilders,
    pub(super) adjust_transport: Adjustments<StreamConfigBuilder>,
    pub(super) storage: Option<Box<dyn LogStorage>>,
    pub(super) wrap_storage: Option<WrapStorage>,
    /// The warnings about settings, which wait until the node has its id.
    pub(super) warnings: Vec<String>,
}

/// The settings of the protocols. The application adjusts them once, and they need the node's id.
pub(super) enum PendingBuilders {
    Ready(Box<Builders>),
    /// The node learns its id from its directory.
    AwaitId(Adjustments<Builders>),
}

impl Checked {
    pub(super) fn new(
        builder: ServerBuilder,
        app: Box<dyn App>,
        mut rules: Rules,
    ) -> Result<Self, StartError> {
        let runtime = Runtime::current()?;
        let warnings = ignored_settings::cancelled(&builder, app.is_comparable());
        let mut settings = builder.settings;
        for service in &settings.services {
            let refused = |why| StartError::setting("service", why);
            service.check_built().map_err(refused)?;
            if !app.is_typed() {
                let why = format!("`{service}` needs a state for `start` or `start_durable`");
                return Err(refused(why));
            }
            rules.release.add_capability(service);
        }
        if app.is_typed() {
            rules.release.add_capability(FORMAT_2);
            rules.release.add_capability(SECRET);
            rules.release.add_capability(RISING_TOKENS);
            rules.release.add_capability(LONG_KEYS);
        }
        let setup = validation::check(&settings, rules.release.clone())?;
        check_group(&settings)?;
        exposure::check_ports(&settings)?;

        fit_engine(&mut settings, &*app);
        Ok(Self {
            runtime,
            settings,
            rules,
            app,
            setup,
            builders: PendingBuilders::AwaitId(builder.adjust_protocols),
            adjust_transport: builder.adjust_transport,
            storage: builder.storage,
            wrap_storage: builder.wrap_storage,
            warnings,
        })
    }
}

impl PendingBuilders {
    /// Returns the settings. They get this id, unless they are ready.
    pub(super) fn for_node(self, id: NodeId) -> Builders {
        match self {
            Self::Ready(builders) => *builders,
            Self::AwaitId(adjustments) => adjusted(Builders::new(id), adjustments),
        }
    }
}

/// Refuses a group that no caller could reach, because each one begins with the group's name.
fn check_group(settings: &Settings) -> Result<(), StartError> {
    let has_network = settings.peer_network.is_some() || settings.client_network.is_some();
    let why = match (settings.cluster.group(), &settings.shared) {
        (Some(name), None) => {
            format!("{name:?} is the name of a group; start it with `Host::group`")
        }
        (Some(name), Some(_)) if has_network => format!(
            "the group {name:?} uses the ports of its host; remove `peer_network` and \
             `client_network`"
        ),
        _ => return Ok(()),
    };
    Err(StartError::setting("cluster", why))
}

/// Derives the settings of the engine that depend on the application and on other settings.
fn fit_engine(settings: &mut Settings, app: &dyn App) {
    settings
        .engine
        .verify_every
        .take_if(|_| !app.is_comparable());
    if settings.engine.divergence == Divergence::Repair {
        // The engine blocks during a repair, and the driver must not.
        settings.node = settings.node.clone().apply_on(ApplyOn::Thread);
    }
    settings.engine.may_block = settings.node.applies_on_thread();
}

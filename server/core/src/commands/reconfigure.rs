//! Makes a running server use the parameters that CONFIG SET has stored.

use super::services::Services;
use crate::configuration::settings::change::Subsystem;
use crate::configuration::settings::paths::absolute_directory;
use crate::configuration::settings::value::Problem;
use crate::configuration::settings::{Refused, Row, Settings, row};
use crate::system::descriptors::clients_within_descriptors;

/// Makes a subsystem use the current values.
fn apply(services: &Services, subsystem: Subsystem) -> Result<(), Problem> {
    let Services { settings, clients, persistence, .. } = services;
    match subsystem {
        Subsystem::Port => listen(services, "Unable to listen on this port. Check server logs.")?,
        Subsystem::Bind => listen(services, "Failed to bind to specified addresses.")?,
        Subsystem::TlsPort => {
            services.listening.tls.load(settings)?;
            listen(services, "Unable to listen on this port. Check server logs.")?;
        }
        Subsystem::Tls => services.listening.tls.load(settings)?,
        Subsystem::Password => services.access.users.apply_required_password(),
        Subsystem::MaxClients => clients.table.set_limit(possible_clients(settings)?),
        Subsystem::ClientLimit => {
            services.apply_request_memory();
            clients.table.keep_memory_limit(services.instance.uptime());
        }
        Subsystem::TrackingLimit => clients.tracking.keep_bounds(),
        Subsystem::KeyEvents => services.refresh_interest(),
        // The opening of the engine applies these.
        Subsystem::Durability | Subsystem::DataLimit if persistence.is_loading() => {}
        Subsystem::Durability => persistence.apply_durability().map_err(|it| it.to_string())?,
        Subsystem::DataLimit => persistence.apply_data_limit()?,
        Subsystem::Archive => persistence.apply_archive_options().map_err(|it| it.to_string())?,
        Subsystem::StringLimit => persistence.apply_string_limit(),
        Subsystem::EncodingLimits => persistence.apply_encoding_limits(),
        // Checkpoints go there from now on. The engine's files stay where they are.
        Subsystem::Directory => {
            assign(settings, "dir", &absolute_directory(&settings.dir.to_text())?)?;
        }
        // Only features act on these.
        Subsystem::Router | Subsystem::Feature | Subsystem::Rules => {}
        Subsystem::Modules => services.configure_modules(),
        Subsystem::LogLevel => services.logs.set_level(settings.loglevel.get()),
    }
    services.features.iter().try_for_each(|feature| feature.reconfigure(services, subsystem))
}

fn listen(services: &Services, refusal: &'static str) -> Result<(), Problem> {
    let port = services.listening.change(&services.settings).map_err(|error| {
        tracing::warn!(%error, "the server listens where it did");
        refusal
    })?;
    // Port 0 was replaced by a free port.
    port.map_or(Ok(()), |port| assign(&services.settings, "port", &port.to_string()))
}

/// Raises the limit of descriptors for `maxclients`, and returns that number.
fn possible_clients(settings: &Settings) -> Result<usize, Problem> {
    let wanted = usize::try_from(settings.maxclients.get_unsigned()).unwrap_or(usize::MAX);
    let allowed = clients_within_descriptors(wanted);
    if allowed < wanted {
        return Err(format!(
            "The operating system is not able to handle the specified number of clients, try with \
             {allowed}"
        )
        .into());
    }
    Ok(wanted)
}

fn assign(settings: &Settings, name: &str, value: &str) -> Result<(), Problem> {
    row(name.as_bytes()).map_or(Ok(()), |row| settings.assign(row, &[value.as_bytes()]))
}

/// Changes parameters, all or none. A tenant keeps its own, and those of the server reach all tenants.
pub(super) fn change(
    services: &Services,
    changes: &[(&'static Row, &[u8])],
) -> Result<(), Refused> {
    for (row, value) in changes {
        let checked = services.features.iter().try_for_each(|it| it.check_change(row, value));
        checked.map_err(|problem| Refused { name: row.name.into(), problem })?;
    }
    let settings = &services.settings;
    let change = || settings.change(changes, &|subsystem| apply(services, subsystem));
    let Some(tenant) = services.tenant() else {
        change()?;
        services.awake_tenants.all().iter().for_each(|tenant| tenant.refresh_tenant());
        return Ok(());
    };
    for (row, value) in changes {
        row.check_for_tenant(value)
            .map_err(|problem| Refused { name: row.name.into(), problem })?;
    }
    // A refresh between the two steps would bring the old values back.
    services.server().settings.while_unchanged(|| {
        change()?;
        for (row, _) in changes {
            tenant.set_parameter(row.name, String::from_utf8_lossy(&settings.show(row)).into());
        }
        Ok(())
    })
}

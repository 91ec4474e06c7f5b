//! A directory that starts among other addresses than those that it knows.
//! [`synod_node::relocation`] has the rule.

use synod_node::relocation::is_relocated;

use super::{Contact, Setup, Volume};

/// The address of a member that the list lacks. No node dials it.
const UNKNOWN: &str = "0.0.0.0:1";

impl Setup {
    /// Returns the listed addresses, as the file `members` records them.
    pub(super) fn listed(&self) -> Vec<String> {
        self.peers.values().cloned().collect()
    }

    /// Makes the volume forget the addresses of the other nodes if the list has changed, and has
    /// none of the addresses that the volume knows. Returns whether that is the case.
    pub(super) fn relocate(&self, volume: &mut Volume) -> bool {
        let Some(stored) = &mut volume.announcement else {
            return false;
        };
        let contacts = || stored.others.iter().chain([&stored.own]);
        let mut known = Vec::from_iter(contacts().map(|it| &it.address));
        known.extend(volume.addresses.values());
        // The list may be outdated. If the file lacks it, the former addresses show that.
        match &stored.listed {
            Some(listed) => known.extend(listed),
            None => known.extend(contacts().flat_map(|it| &it.former)),
        }

        if !is_relocated(&self.listed(), stored.listed.as_deref(), &known) {
            return false;
        }

        // The names stay, because a recovery and a replacement need them.
        for other in &mut stored.others {
            let listed = other.name.as_ref().and_then(|name| self.peers.get(name));
            *other = Contact {
                node: other.node,
                name: other.name.take(),
                address: listed.map_or(UNKNOWN, String::as_str).into(),
                ..Contact::default()
            };
        }
        stored.own.client_address = None;
        volume.addresses.clear();
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::Announcement;
    use crate::membership::identity::tests::setup;

    #[test]
    fn only_a_changed_list_without_a_known_address_relocates() {
        let addresses = |hosts: &str| Vec::from_iter(hosts.split(' ').map(|it| format!("{it}:1")));
        // The node has been at `0.0.0.0`. Its peer is at `b`, and was at `old` before.
        for (stored, listed, relocates) in [
            (Some("0.0.0.0 alias"), "0.0.0.0 alias", false),
            (Some("0.0.0.0 alias"), "x alias", false),
            (Some("0.0.0.0 alias"), "x b", false),
            (Some("0.0.0.0 alias"), "0.0.0.0 y", true),
            (Some("0.0.0.0 alias"), "0.0.0.0", true),
            (Some("0.0.0.0 alias"), "x old", true),
            (Some("0.0.0.0"), "0.0.0.0", false),
            (None, "0.0.0.0", false),
            (None, "x b", false),
            (None, "x old", false),
            (None, "0.0.0.0 y", true),
        ] {
            let mut file = Announcement::default();
            file.own.address = "0.0.0.0:1".into();
            file.listed = stored.map(addresses);
            file.others.push(Contact {
                address: "b:1".into(),
                former: addresses("old"),
                ..Contact::default()
            });
            let mut volume = Volume {
                announcement: Announcement::open(file.seal(crate::tagged_fields::Version::Tagged))
                    .map(|it| it.0),
                ..Volume::default()
            };
            let mut setup = setup(1, false);
            let names = ["a", "b"].map(String::from);
            setup.peers = names.into_iter().zip(addresses(listed)).collect();

            let has_relocated = setup.relocate(&mut volume);
            assert_eq!(has_relocated, relocates, "{stored:?}, {listed}");
            let is_kept = volume.announcement.unwrap().others == file.others;
            assert_eq!(is_kept, !relocates);
        }
    }
}

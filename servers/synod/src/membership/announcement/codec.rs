//! The bytes of an announcement: a frame with its positional fields, and one with its tagged fields.
//!
//! Release 0.2.0 reads only the first frame, where it expects some values as *flags*: further names
//! in a list, which begin with `#`. No node can have such a name, so a founder of 0.2.0 that meets
//! an unknown flag finds another list, and waits. A new required field therefore needs a flag, too.
//!
//! | value | flag | in the list of |
//! |---|---|---|
//! | `only_joins` | `#join` | the founders |
//! | `needs_init` | `#init` | the founders |
//! | a weight | `#weight a=2` | the founders |
//! | a capability | `#service secret` | the variants of a release |
//! | a build | `#build 9f3a` | the variants of a release |
//!
//! A call has both forms, because the caller does not know the version of its peer. Files, and
//! answers to peers that read tagged fields, have no flags. The files of earlier releases do.

use std::mem::take;

use bytes::{Bytes, BytesMut};
use synod_core::codec::formats::trailing;
use synod_core::frame::{read_frame, write_frame};
use synod_core::{Decode, DecodeError, Encode, GroupId};

use super::{Announcement, Contact, FoundingTerms, Past, View};
use crate::release::{Build, Release};
use crate::tagged_fields::{Fields, Tag, Version};

const ONLY_JOINS: Tag = Tag::required(1);
const NEEDS_INIT: Tag = Tag::required(2);
const WEIGHTS: Tag = Tag::required(3);
/// The capabilities and the build of each contact, beginning with the sender's.
const PROGRAMS: Tag = Tag::optional(4);
const LISTED: Tag = Tag::optional(5);

const JOIN_FLAG: &str = "#join";
const INIT_FLAG: &str = "#init";
const WEIGHT_FLAG: &str = "#weight ";
const CAPABILITY_FLAG: &str = "#service ";

impl Announcement {
    /// Returns the bytes for a reader of this version or a later one.
    pub(crate) fn seal(&self, reader: Version) -> Bytes {
        let mut without_flags = self.clone();
        let fields = without_flags.take_fields();
        let positional = match reader {
            Version::Positional => self,
            Version::Tagged => &without_flags,
        };

        let mut out = BytesMut::new();
        write_frame(Version::Tagged.header(), &mut out, |out| {
            positional.encode(out)
        });
        write_frame(GroupId(0), &mut out, |out| fields.encode(out));
        out.freeze()
    }

    /// Reads a sealed announcement, and the version of its sender. Returns `None` if it is damaged,
    /// or has a text that is unfit to dial or to print.
    pub(crate) fn open(mut bytes: Bytes) -> Option<(Self, Version)> {
        let limit = bytes.len();
        let (header, mut positional) = read_frame(&mut bytes, limit).ok()?;
        let mut announcement = Self::decode(&mut positional).ok()?;
        let second = read_frame(&mut bytes, limit).ok().map(|(_, body)| body);

        let sender = Version::of_header(header);
        match sender {
            // The file of 0.2.0 has a second frame with this one field.
            Version::Positional => {
                announcement.listed = second.and_then(|it| Decode::decode_all(it).ok());
            }
            Version::Tagged => announcement.put_fields(second?).ok()?,
        }
        let is_valid = announcement.contacts().all(|contact| contact.is_valid());
        is_valid.then_some((announcement, sender))
    }

    /// Moves the values that have tags out of this announcement.
    fn take_fields(&mut self) -> Fields {
        let mut fields = Fields::default();
        let terms = &mut self.waits_with;
        fields.put(ONLY_JOINS, &take(&mut terms.only_joins));
        fields.put(NEEDS_INIT, &take(&mut terms.needs_init));
        fields.put(WEIGHTS, &Vec::from_iter(take(&mut terms.weights)));

        let program = |contact: &mut Contact| {
            let release = &mut contact.release;
            (take(&mut release.capabilities), release.build.take())
        };
        fields.put(PROGRAMS, &Vec::from_iter(self.contacts().map(program)));
        fields.put(LISTED, &self.listed.take());
        fields
    }

    fn put_fields(&mut self, mut body: Bytes) -> Result<(), DecodeError> {
        let mut fields = Fields::decode(&mut body)?;
        let terms = &mut self.waits_with;
        terms.only_joins = fields.take(ONLY_JOINS)?;
        terms.needs_init = fields.take(NEEDS_INIT)?;
        terms.weights = fields.take::<Vec<_>>(WEIGHTS)?.into_iter().collect();

        let programs: Vec<_> = fields.take(PROGRAMS)?;
        for (contact, (capabilities, build)) in self.contacts().zip(programs) {
            contact.release.capabilities = capabilities;
            contact.release.build = build;
        }
        self.listed = fields.take(LISTED)?;
        self.unknown_field = fields.unknown();
        Ok(())
    }

    fn contacts(&mut self) -> impl Iterator<Item = &mut Contact> {
        std::iter::once(&mut self.own).chain(&mut self.others)
    }
}

impl Encode for FoundingTerms {
    fn encode(&self, out: &mut BytesMut) {
        let mut names = self.founders.clone();
        if self.only_joins {
            names.push(JOIN_FLAG.into());
        }
        if self.needs_init {
            names.push(INIT_FLAG.into());
        }
        for (name, weight) in &self.weights {
            names.push(format!("{WEIGHT_FLAG}{name}={weight}"));
        }
        names.encode(out);
    }
}

impl Decode for FoundingTerms {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let weight_in = |flag: &str| {
            let (name, weight) = flag.strip_prefix(WEIGHT_FLAG)?.rsplit_once('=')?;
            Some((name.to_owned(), weight.parse().ok()?))
        };
        let mut terms = Self::default();
        for name in Vec::<String>::decode(input)? {
            if name == JOIN_FLAG {
                terms.only_joins = true;
            } else if name == INIT_FLAG {
                terms.needs_init = true;
            } else if let Some((name, weight)) = weight_in(&name) {
                terms.weights.insert(name, weight);
            } else {
                terms.founders.push(name);
            }
        }
        Ok(terms)
    }
}

/// Release 0.2.0 expects the variants first, and the build last.
impl Encode for Release {
    fn encode(&self, out: &mut BytesMut) {
        let mut names = self.variants.clone();
        for capability in &self.capabilities {
            names.push(format!("{CAPABILITY_FLAG}{capability}"));
        }
        names.extend(self.build.map(Build::to_text));
        (self.version, names).encode(out);
    }
}

impl Decode for Release {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let mut release = Self {
            version: u32::decode(input)?,
            ..Self::default()
        };
        for name in Vec::<String>::decode(input)? {
            if let Some(capability) = name.strip_prefix(CAPABILITY_FLAG) {
                release.add_capability(capability);
            } else if let Some(build) = Build::from_text(&name) {
                release.build = Some(build);
            } else {
                release.variants.push(name);
            }
        }
        Ok(release)
    }
}

/// The format of a field that is not in the first frame.
mod elsewhere {
    use bytes::{Bytes, BytesMut};
    use synod_core::DecodeError;

    pub(super) const fn encode<T>(_: &T, _: &mut BytesMut) {}

    #[allow(clippy::unnecessary_wraps, reason = "a format has this signature")]
    pub(super) fn decode<T: Default>(_: &mut Bytes) -> Result<T, DecodeError> {
        Ok(T::default())
    }
}

synod_core::codec! {
    struct Announcement {
        own, waits_with, sees_cluster, may_found, founders, key, has_data, view, others, unix_ms,
        protocol as trailing, past as trailing, ips as trailing, nominees as trailing,
        lineage as trailing, listed as elsewhere, unknown_field as elsewhere,
    };
    struct Past { has_voted, is_restored };
    struct Contact { node, name, address, client_address, edition, former, release };
    struct View { index, voters, learners };
}

#[cfg(test)]
pub(in crate::membership) mod tests {
    use synod_core::NodeId;

    use super::*;

    /// Returns an announcement with every value that has a flag.
    fn flagged() -> Announcement {
        let contact = |id, capability: &str| Contact {
            node: NodeId(id),
            address: format!("n{id}:1"),
            release: Release {
                version: 2,
                variants: vec!["Put".into()],
                capabilities: vec![capability.into()],
                build: Some(Build(0xa0 + id)),
            },
            ..Contact::default()
        };
        Announcement {
            own: contact(1, "secret"),
            others: vec![contact(2, "of a later release")],
            waits_with: FoundingTerms {
                founders: vec!["a".into()],
                weights: [("a".into(), 2)].into(),
                needs_init: true,
                only_joins: true,
            },
            ..Announcement::default()
        }
    }

    fn frames(mut sealed: Bytes) -> [Bytes; 2] {
        [(); 2].map(|()| read_frame(&mut sealed, 1000).unwrap().1)
    }

    fn framed(header: u64, bodies: &[Bytes]) -> Bytes {
        let mut out = BytesMut::new();
        for body in bodies {
            write_frame(GroupId(header), &mut out, |out| out.extend_from_slice(body));
        }
        out.freeze()
    }

    /// Returns an announcement as it arrives from a later release that has added a field.
    pub(in crate::membership) fn with_field(said: &Announcement, tag: Tag) -> Announcement {
        let [first, second] = frames(said.seal(Version::Tagged));
        let mut fields = Fields::decode_all(second).unwrap();
        fields.put(tag, &7_u64);
        Announcement::open(framed(2, &[first, fields.to_bytes()]))
            .unwrap()
            .0
    }

    #[test]
    fn flags_keep_their_bytes() {
        let list = |names: &[&str]| Vec::from_iter(names.iter().map(ToString::to_string));
        let said = flagged();
        let founders = list(&["a", "#join", "#init", "#weight a=2"]);
        assert_eq!(said.waits_with.to_bytes(), founders.to_bytes());
        let variants = list(&["Put", "#service secret", "#build a1"]);
        assert_eq!(said.own.release.to_bytes(), (2_u32, variants).to_bytes());
    }

    #[test]
    fn tagged_fields_keep_their_bytes() {
        let mut said = flagged();
        said.others.clear();
        said.listed = Some(vec!["b:1".into()]);
        let golden = [
            &b"\x05\0\0\0"[..],
            b"\x03\0\x01\0\0\0\x01",
            b"\x05\0\x01\0\0\0\x01",
            b"\x07\0\x0d\0\0\0\x01\0\0\0\x01\0\0\0a\x02\0\0\0",
            b"\x08\0\x20\0\0\0\x01\0\0\0\x01\0\0\0\x06\0\0\0secret\x01\x09\0\0\0#build a1",
            b"\x0a\0\x0c\0\0\0\x01\x01\0\0\0\x03\0\0\0b:1",
        ];
        assert_eq!(frames(said.seal(Version::Tagged))[1], golden.concat());
    }

    #[test]
    fn each_form_has_the_same_values_and_only_that_for_0_2_0_has_flags() {
        let said = flagged();
        for reader in [Version::Positional, Version::Tagged] {
            let sealed = said.seal(reader);
            let has_flags = frames(sealed.clone())[0].contains(&b'#');
            assert_eq!(has_flags, reader == Version::Positional);
            assert!((0..sealed.len()).all(|end| Announcement::open(sealed.slice(..end)).is_none()));
            assert_eq!(
                Announcement::open(sealed),
                Some((said.clone(), Version::Tagged))
            );
        }

        let [released, _] = frames(said.seal(Version::Positional));
        let listed = vec!["b:1".to_owned()];
        let file = framed(0, &[released, listed.to_bytes()]);
        let expected = Announcement {
            listed: Some(listed),
            ..said
        };
        assert_eq!(
            Announcement::open(file),
            Some((expected, Version::Positional))
        );
    }

    #[test]
    fn an_unknown_field_is_skipped_unless_it_is_required() {
        let said = flagged();
        assert_eq!(with_field(&said, Tag::optional(900)), said);
        assert!(
            with_field(&said, Tag::required(900))
                .unknown_field
                .is_some()
        );
    }
}

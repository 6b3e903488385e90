//! The command of a container runtime, parsed from environment variables.

use std::path::{Path, PathBuf};

use weft_schema::keys;

use super::{
    configuration::Configuration,
    failure::{Code, Failure},
    version::Version,
};

/// An operation of the CNI specification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Command {
    /// Attach a container.
    Add(Attachment),
    /// Detach a container.
    Del(Attachment),
    /// Check that a container is still attached as before.
    Check(Attachment),
    /// Remove the interfaces of containers that no longer exist.
    Gc,
    /// Check that a container could be attached.
    Status,
    /// List the supported versions of the specification.
    Version,
}

/// A container and the name of its interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Attachment {
    /// ID of the container, from `CNI_CONTAINERID`.
    pub container: String,
    /// Name of its interface, from `CNI_IFNAME`.
    pub interface: String,
    netns: Option<PathBuf>,
    /// True if the container may have the host's network namespace.
    pub may_be_host: bool,
    pod: Option<Pod>,
}

/// The pod of a container, from `CNI_ARGS`, which Kubernetes' runtimes set.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Pod {
    namespace: String,
    name: String,
    /// Empty if the runtime does not set it.
    uid: String,
}

impl Command {
    /// Parses the environment.
    ///
    /// # Errors
    /// Variables are missing or invalid. The error lists all of them.
    pub(super) fn read(variable: &dyn Fn(&str) -> Option<String>) -> Result<Command, Failure> {
        let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
        let command = variable("CNI_COMMAND").unwrap_or_default();
        let attachment = || Attachment::read(&variable, command != "DEL");
        match command.as_str() {
            "ADD" => Ok(Command::Add(attachment()?)),
            "DEL" => Ok(Command::Del(attachment()?)),
            "CHECK" => Ok(Command::Check(attachment()?)),
            "GC" => Ok(Command::Gc),
            "STATUS" => Ok(Command::Status),
            "VERSION" => Ok(Command::Version),
            other => Err(Failure::new(
                Code::Environment,
                format!(
                    "CNI_COMMAND={other}: expected ADD, DEL, CHECK, GC, STATUS or VERSION; to call it by hand, see weft-cni --help"
                ),
            )),
        }
    }

    /// Returns the command's name in `CNI_COMMAND`.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Command::Add(_) => "ADD",
            Command::Del(_) => "DEL",
            Command::Check(_) => "CHECK",
            Command::Gc => "GC",
            Command::Status => "STATUS",
            Command::Version => "VERSION",
        }
    }

    /// Returns the container that the command is for, if any.
    pub(super) fn attachment(&self) -> Option<&Attachment> {
        match self {
            Command::Add(attachment) | Command::Del(attachment) | Command::Check(attachment) => {
                Some(attachment)
            }
            Command::Gc | Command::Status | Command::Version => None,
        }
    }

    /// Returns whether the command changes the node.
    pub(super) fn changes_something(&self) -> bool {
        matches!(self, Command::Add(_) | Command::Del(_) | Command::Gc)
    }

    /// Returns an error if this version of the specification has no such command.
    pub(super) fn is_known_to(&self, version: Version) -> Result<(), Failure> {
        let since = match self {
            Command::Add(_) | Command::Del(_) | Command::Version => Version::V0_3_1,
            Command::Check(_) => Version::V0_4_0,
            Command::Gc | Command::Status => Version::V1_1_0,
        };
        if version >= since {
            return Ok(());
        }
        Err(Failure::new(
            Code::IncompatibleVersion,
            format!(
                "cniVersion {} has no command {}, which {} introduced",
                version.as_str(),
                self.name(),
                since.as_str()
            ),
        ))
    }
}

impl Attachment {
    fn read(
        variable: &dyn Fn(&str) -> Option<String>,
        needs_netns: bool,
    ) -> Result<Attachment, Failure> {
        let (container, interface, netns) = (
            variable("CNI_CONTAINERID"),
            variable("CNI_IFNAME"),
            variable("CNI_NETNS"),
        );
        let mut wrong = Vec::new();
        match &container {
            None => wrong.push("CNI_CONTAINERID is missing".to_owned()),
            Some(id) if !is_container_id(id) => wrong.push(format!(
                "CNI_CONTAINERID={id}: expected letters, digits, '_', '.' and '-', a letter or digit first"
            )),
            Some(_) => {}
        }
        match &interface {
            None => wrong.push("CNI_IFNAME is missing".to_owned()),
            Some(name) if !is_interface_name(name) => wrong.push(format!(
                "CNI_IFNAME={name}: expected at most 15 characters without '/', ':' and blanks"
            )),
            Some(_) => {}
        }
        if needs_netns && netns.is_none() {
            wrong.push("CNI_NETNS is missing".to_owned());
        }
        match (container, interface) {
            (Some(container), Some(interface)) if wrong.is_empty() => Ok(Attachment {
                container,
                interface,
                netns: netns.map(PathBuf::from),
                may_be_host: variable("CNI_NETNS_OVERRIDE")
                    .is_some_and(|it| ["1", "t", "true"].contains(&&*it.to_lowercase())),
                pod: Pod::read(&variable("CNI_ARGS").unwrap_or_default()),
            }),
            _ => Err(Failure::new(Code::Environment, wrong.join("; "))),
        }
    }

    /// Returns whether this is the container's first interface.
    pub(super) fn is_first(&self) -> bool {
        self.interface == FIRST
    }

    /// Like [`Attachment::is_first`], and only for the container of a pod.
    pub(super) fn is_first_of_pod(&self) -> bool {
        self.is_first() && self.pod.is_some()
    }

    /// Returns the attachment of another interface of the same container.
    pub(super) fn with_interface(&self, interface: &str) -> Attachment {
        Attachment {
            interface: interface.to_owned(),
            ..self.clone()
        }
    }

    /// Returns the file of the container's network namespace.
    ///
    /// # Errors
    /// `CNI_NETNS` was not set. DEL allows this.
    pub(super) fn netns(&self) -> Result<&Path, Failure> {
        let netns = self.netns.as_deref();
        netns.ok_or_else(|| Failure::new(Code::Environment, "CNI_NETNS is missing"))
    }

    /// Returns the pod's UID. Empty if the container is not a pod's.
    pub(super) fn uid(&self) -> &str {
        self.pod.as_ref().map_or("", |pod| &pod.uid)
    }

    /// Returns the name of the logical switch port: from the configuration, else from the pod, else
    /// the container's ID.
    pub(super) fn port(&self, configuration: &Configuration) -> String {
        match (&configuration.iface_id, &self.pod) {
            (Some(port), _) => port.clone(),
            (None, Some(pod)) if self.interface == FIRST => {
                keys::pod_port(&pod.namespace, &pod.name)
            }
            (None, Some(pod)) => keys::further_pod_port(&pod.namespace, &pod.name, &self.interface),
            (None, None) => self.container.clone(),
        }
    }

    /// Returns the name of the pod or container for messages.
    pub(super) fn owner(&self) -> String {
        match &self.pod {
            Some(pod) => format!("pod {}/{}", pod.namespace, pod.name),
            None => format!("container {}", self.container),
        }
    }
}

impl Pod {
    /// Parses `KEY=value;KEY=value`. Ignores other keys.
    fn read(arguments: &str) -> Option<Pod> {
        let argument = |wanted: &str| {
            let mut pairs = arguments.split(';').filter_map(|pair| pair.split_once('='));
            let found = pairs.find(|(key, _)| *key == wanted)?;
            Some(found.1.to_owned()).filter(|value| !value.is_empty())
        };
        Some(Pod {
            namespace: argument("K8S_POD_NAMESPACE")?,
            name: argument("K8S_POD_NAME")?,
            uid: argument("K8S_POD_UID").unwrap_or_default(),
        })
    }
}

fn is_container_id(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-'))
}

fn is_interface_name(text: &str) -> bool {
    let is_special = |c: char| matches!(c, '/' | ':') || c.is_whitespace();
    (1..16).contains(&text.len()) && !matches!(text, "." | "..") && !text.contains(is_special)
}

/// Name of a pod's first interface with every Kubernetes runtime.
const FIRST: &str = "eth0";

#[cfg(test)]
mod tests {
    use super::*;

    fn read(variables: &[(&str, &str)]) -> Result<Command, String> {
        let variable = |name: &str| {
            let found = variables.iter().find(|(key, _)| *key == name)?;
            Some(found.1.to_owned())
        };
        Command::read(&variable).map_err(|failure| failure.to_string())
    }

    const WHOLE: [(&str, &str); 5] = [
        ("CNI_COMMAND", "ADD"),
        ("CNI_CONTAINERID", "3f0c"),
        ("CNI_NETNS", "/run/netns/a"),
        ("CNI_IFNAME", "eth0"),
        (
            "CNI_ARGS",
            "IgnoreUnknown=1;K8S_POD_NAMESPACE=shop;K8S_POD_NAME=web-0;K8S_POD_INFRA_CONTAINER_ID=3f0c;K8S_POD_UID=u1",
        ),
    ];

    fn port(interface: &str, arguments: &str, configuration: &str) -> String {
        let mut variables = WHOLE;
        variables[3].1 = interface;
        variables[4].1 = arguments;
        let command = read(&variables).unwrap();
        let configuration =
            format!(r#"{{"cniVersion":"1.1.0","name":"weft","type":"weft-cni"{configuration}}}"#);
        let configuration = Configuration::read(configuration.as_bytes()).unwrap();
        command.attachment().unwrap().port(&configuration)
    }

    #[test]
    fn a_port_name_comes_from_the_configuration_the_pod_or_the_container() {
        let pod = WHOLE[4].1;
        assert_eq!(port("eth0", pod, ""), "shop_web-0");
        assert_eq!(port("net1", pod, ""), "shop_web-0_net1");
        assert_eq!(port("eth0", pod, r#","iface-id":"p1""#), "p1");
        assert_eq!(port("eth0", "FOO=BAR", ""), "3f0c");
        assert_eq!(port("eth0", "", r#","iface-id":"p1""#), "p1");
    }

    #[test]
    fn an_error_lists_all_variables_that_are_missing_or_invalid() {
        let error = read(&[("CNI_COMMAND", "ADD")]).unwrap_err();
        for name in ["CNI_CONTAINERID", "CNI_IFNAME", "CNI_NETNS"] {
            assert!(error.contains(name), "{error}");
        }
        for (at, value) in [
            (1, "-a"),
            (1, "a/b"),
            (3, "."),
            (3, "a:b"),
            (3, "sixteen-letters-"),
            (0, "add"),
        ] {
            let mut variables = WHOLE;
            variables[at].1 = value;
            let error = read(&variables).unwrap_err();
            assert!(
                error.contains(variables[at].0) && error.contains(value),
                "{error}"
            );
        }
        let without_netns: Vec<_> = [("CNI_COMMAND", "DEL")]
            .into_iter()
            .chain([WHOLE[1], WHOLE[3]])
            .collect();
        assert!(read(&without_netns).is_ok());
    }
}

//! The list of commands in `weft --help`, grouped by task. clap can only print one flat list.
//!
//! Invariant: it names each command that is not hidden, once.

use anstyle::Style;

/// Returns clap's template for `weft --help`. Its styles show only on a terminal.
pub(super) fn template() -> String {
    let (bold, heading) = (Style::new().bold(), Style::new().bold().underline());
    let groups = GROUPS.iter().map(|(task, commands)| {
        let lines = commands
            .iter()
            .map(|(name, summary)| format!("\n  {bold}{name:12}{bold:#}{summary}"));
        format!("{heading}{task}:{heading:#}{}", String::from_iter(lines))
    });
    let parts = ["{about-with-newline}\n{usage-heading} {usage}".to_owned()];
    let options = format!("{heading}Options:{heading:#}\n{{options}}{{after-help}}");
    Vec::from_iter(parts.into_iter().chain(groups).chain([options])).join("\n\n")
}

/// Tasks, and the name and summary of each command. A line fits into 80 columns.
#[rustfmt::skip]
const GROUPS: &[(&str, &[(&str, &str)])] = &[
    ("Start", &[
        ("demo", "Start a small cluster on this machine, and test its pods"),
        ("check", "Find obstacles in a cluster, and the values to install with"),
        ("completion", "Print a script that completes commands in bash, zsh or fish"),
    ]),
    ("See the network", &[
        ("status", "List problems, the worst first"),
        ("nodes", "List the nodes"),
        ("pod", "Describe a pod: addresses, policies, Services and traffic"),
        ("changes", "List the latest changes, and when all nodes had them"),
        ("ui", "Show the network in a browser"),
    ]),
    ("Find a lost packet", &[
        ("trace", "Find out whether a packet arrives, and if not, why"),
        ("drops", "List why nodes drop packets"),
        ("capture", "Print the packets of a pod, or write them as pcapng"),
        ("flows", "List the flows of a node's switch, each with its object"),
        ("doctor", "Probe the tunnels, and check nodes and certificates"),
        ("bundle", "Write an archive for a bug report"),
    ]),
    ("Write policies", &[
        ("connections", "List which workloads have connected to which"),
        ("suggest", "Print NetworkPolicies that allow the recorded connections"),
        ("preview", "List the connections that a change breaks, closes and opens"),
        ("assert", "Check statements about which workloads reach which"),
    ]),
    ("Read the database, as with ovn-nbctl", &[
        ("show", "Print the logical switches and routers with their ports"),
        ("ls-list", "List the logical switches"),
        ("lr-list", "List the logical routers"),
        ("lsp-list", "List the ports of a logical switch"),
        ("list", "Print rows of a table; its --help names all other commands"),
        ("lflow-list", "List the logical flows, like ovn-sbctl lflow-list"),
    ]),
    ("Run weft", &[
        ("run", "Run everything in one process"),
        ("nb", "Run only the northbound database"),
        ("northd", "Run only the translation from objects to rows"),
        ("controller", "Run only the controller, which installs flows"),
        ("proxy", "Run the proxy that enforces HTTP rules"),
        ("pki", "Create certificates for mutual TLS, without Kubernetes"),
        ("clean-up", "After an uninstallation, remove weft's marks from objects"),
    ]),
];

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::Arguments;

    #[test]
    fn the_help_lists_each_visible_command_once_on_one_line() {
        let mut command = Arguments::command().term_width(80);
        let visible = command.get_subcommands().filter(|it| !it.is_hide_set());
        let mut visible = Vec::from_iter(visible.map(|it| it.get_name().to_owned()));
        let commands = || GROUPS.iter().flat_map(|(_, commands)| *commands);
        let mut listed = Vec::from_iter(commands().map(|(name, _)| *name));
        visible.sort_unstable();
        listed.sort_unstable();
        assert_eq!(visible, listed);
        for help in [command.render_help(), command.render_long_help()] {
            let help = help.to_string();
            for (name, summary) in commands() {
                assert!(
                    help.contains(&format!("\n  {name:12}{summary}\n")),
                    "{help}"
                );
            }
            assert!(
                !help.contains("find-api-server") && !help.contains('\u{1b}'),
                "{help}"
            );
        }
    }
}

//! `proc-title-template`: the title of this process in `ps`.

use crate::config::Config;
use eagle_core::process::title::TitleArea;
use parking_lot::Mutex;

/// The title, which changes with the configuration.
pub struct ProcTitle {
    area: Mutex<TitleArea>,
    /// The name by which the program was called.
    program: String,
    /// The configuration file; empty if there is none.
    config_file: String,
}

impl ProcTitle {
    /// The title of a program that was called as `program`.
    pub fn new(area: TitleArea, program: String, config_file: String) -> ProcTitle {
        ProcTitle {
            area: Mutex::new(area),
            program,
            config_file,
        }
    }

    /// Sets the title that `config` specifies.
    pub fn apply(&self, config: &Config) {
        let template = &config.process.proc_title_template;
        let title = expand(template, |variable| self.value(config, variable));
        self.area.lock().show(title.trim_matches(' '));
    }

    fn value(&self, config: &Config, variable: &str) -> String {
        let network = &config.network;
        let tls_port = config.tls.tls_port;
        match variable {
            "title" => self.program.clone(),
            "listen-addr" => match (network.port, tls_port, &network.unixsocket) {
                (0, 0, socket) if !socket.is_empty() => socket.clone(),
                (port, tls_port, _) => {
                    let host = network.bind.first().map_or("*", |address| &address.host);
                    let port = if port == 0 { tls_port } else { port };
                    format!("{host}:{port}")
                }
            },
            "server-mode" if config.cluster.cluster_enabled => "[cluster]".to_owned(),
            "port" => network.port.to_string(),
            "tls-port" => tls_port.to_string(),
            "unixsocket" => network.unixsocket.clone(),
            "config-file" if self.config_file.is_empty() => "-".to_owned(),
            "config-file" => self.config_file.clone(),
            // There is no server mode, or the variable is unknown, which the directive does not allow.
            _ => String::new(),
        }
    }
}

/// Replaces each `{variable}` in the template by its value.
fn expand(template: &str, value: impl Fn(&str) -> String) -> String {
    let mut title = String::new();
    let mut rest = template;
    while let Some((before, tail)) = rest.split_once('{')
        && let Some((variable, tail)) = tail.split_once('}')
    {
        title.push_str(before);
        title.push_str(&value(variable));
        rest = tail;
    }
    title.push_str(rest);
    title
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_are_replaced_and_all_else_is_kept() {
        let expanded = |template: &str| expand(template, |name| format!("<{name}>"));
        assert_eq!(expanded("a {title}{port} b"), "a <title><port> b");
        assert_eq!(expanded("none"), "none");
        assert_eq!(expanded("{} {open"), "<> {open");
        assert_eq!(expanded(""), "");
    }
}

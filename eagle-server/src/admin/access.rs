//! How to get into a server: the options for signing in and for TLS, named as those of redis-cli.

use super::client::Client;
use super::outcome::shell_word;
use crate::config::Secret;
use clap::{ArgAction, Args};
use eagle_core::process::title::TitleArea;
use eagle_core::resp::Reply;
use std::convert::Infallible;
use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStrExt;

#[derive(Args, Clone, Default)]
#[command(next_help_heading = "Signing in")]
pub struct Access {
    /// The ACL user to sign in as.
    #[arg(long)]
    pub user: Option<String>,
    /// The password; otherwise that in the environment variable REDISCLI_AUTH, which is safer.
    #[arg(long, short = 'a', alias = "password", value_name = "PASSWORD", value_parser = secret, allow_hyphen_values = true)]
    pub pass: Option<Secret>,
}

/// For commands whose `-h` is the host, as that of redis-cli. Otherwise `backup -h db1 ...` would print its help, do
/// nothing, and succeed.
#[derive(Args)]
pub struct LongHelp {
    /// Print help.
    #[arg(long, action = ArgAction::Help)]
    help: Option<bool>,
}

pub fn secret(text: &str) -> Result<Secret, Infallible> {
    Ok(Secret::from(text.as_bytes()))
}

/// The password in an environment variable.
pub fn secret_in(variable: &str) -> Option<Secret> {
    let value = std::env::var_os(variable).filter(|value| !value.is_empty())?;
    Some(Secret::from(value.as_bytes()))
}

impl Access {
    pub fn password(&self) -> Option<Secret> {
        self.pass.clone().or_else(|| secret_in("REDISCLI_AUTH"))
    }

    /// The options for a command line that is shown to the user, each after a space. The password is not among them.
    pub fn options_to_type(&self) -> String {
        let user = self
            .user
            .as_ref()
            .map(|user| format!(" --user {}", shell_word(user)));
        user.unwrap_or_default()
    }

    /// Connects and signs in.
    pub fn connect(&self, host: &str, port: u16) -> io::Result<Client> {
        let mut client = self.open(host, port)?;
        self.sign_in(&mut client)?;
        Ok(client)
    }

    /// Connects without signing in.
    pub fn open(&self, host: &str, port: u16) -> io::Result<Client> {
        Client::connect_to(host, port)
    }

    /// Signs in. Returns whether the server took a password: one that has none is used without. An error of the kind
    /// `PermissionDenied` means that trying again does not help.
    pub fn sign_in(&self, client: &mut Client) -> io::Result<bool> {
        let password = self.password();
        let reply = match (&self.user, &password) {
            (None, None) => client.request(&["PING"])?,
            (None, Some(password)) => client.request(&[b"AUTH", password.as_bytes()])?,
            (Some(user), _) => {
                let password = password.as_ref().map_or(&[][..], Secret::as_bytes);
                client.request(&[b"AUTH", user.as_bytes(), password])?
            }
        };
        let has_tried = self.user.is_some() || password.is_some();
        let Reply::Error(refusal) = reply else {
            return Ok(has_tried);
        };
        // An error that the server makes of an unknown command quotes its arguments, so it is not shown.
        let refusal = String::from_utf8_lossy(&refusal);
        let denied = |text: &str| Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
        match refusal.split(' ').next().unwrap_or_default() {
            "NOAUTH" => denied("it wants a password: give it by REDISCLI_AUTH or --pass"),
            "DENIED" => denied("it is in protected mode, and lets only its own machine in"),
            _ if refusal.contains("max number of clients") => Err(io::Error::other(refusal)),
            _ if !has_tried => Ok(false),
            _ if refusal.contains("without any password")
                || refusal.contains("no password is set") =>
            {
                Ok(false)
            }
            _ => {
                denied("it does not accept this user and password (--user, --pass, REDISCLI_AUTH)")
            }
        }
    }
}

/// Takes passwords out of the command line that `ps` shows. Call it while the process has one thread.
pub fn hide_passwords(args: &[OsString]) {
    let words: Vec<_> = args.iter().map(|word| word.to_string_lossy()).collect();
    // Any option of a server may follow `--`, and any command `--restart`.
    let may_lead_to_one = |word: &str| {
        let names = ["-a", "--pass", "--to-pass", "--restart"];
        word == "--" || names.iter().any(|name| word.starts_with(name))
    };
    if let Some(first) = words.iter().position(|word| may_lead_to_one(word))
        && let Ok(mut title) = TitleArea::claim()
    {
        title.show(&format!("{} ...", words[..first].join(" ")));
    }
}

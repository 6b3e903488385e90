//! The server of the northbound database.
//!
//! The database starts with the rows of its file, or empty without a file.

use std::path::{Path, PathBuf};

use tokio_util::sync::CancellationToken;
use weft_ovsdb::internal::pack_rows;
use weft_ovsdb::{
    Access, Connection, Database, Datum, ListenOptions, Listening, Passive, Server, Stored,
};
use weft_schema::internal::packings;
use weft_schema::nb;
use weft_stream::Tls;

use crate::Error;

/// Configuration of [`Northbound`].
#[derive(Clone, Debug, Default)]
pub struct NorthboundConfig {
    /// File that keeps the database, created if missing. `None`: the database is kept in memory
    /// only.
    pub file: Option<PathBuf>,
    /// Addresses to listen on. The folder of a unix socket is created if missing.
    pub listen: Vec<Passive>,
    /// Certificates for `pssl:` addresses.
    pub tls: Option<Tls>,
}

/// A northbound database that is being served.
pub struct Northbound {
    server: Server,
    listeners: Vec<Listening>,
    cancel: CancellationToken,
}

impl Northbound {
    /// Opens the database and its listeners. `access` limits the clients of the listeners, not
    /// those of [`connect`](Self::connect).
    ///
    /// # Errors
    /// The file cannot be used, or an address cannot be listened on.
    pub async fn start(config: NorthboundConfig, access: Access) -> Result<Northbound, Error> {
        let (server, cancel) = (open(config.file).await?, CancellationToken::new());
        packings().iter().for_each(|it| pack_rows(&server, it));
        refuse_other_settings(&server, &config.listen, config.tls.as_ref());
        let options = ListenOptions {
            tls: config.tls,
            access,
        };
        Ok(Northbound {
            listeners: listen(&server, config.listen, &options, &cancel).await?,
            server,
            cancel,
        })
    }

    /// A connection within this process, which may read and write.
    #[must_use]
    pub fn connect(&self) -> Connection {
        Connection::local(&self.server, nb::DATABASE)
    }

    /// Closes the listeners and their clients, and waits until everything is written.
    pub async fn stop(self) {
        self.cancel.cancel();
        for listening in self.listeners {
            listening.join().await;
        }
        self.server.close().await;
    }
}

/// Opens listeners, and creates the folders of unix sockets.
pub(crate) async fn listen(
    server: &Server,
    addresses: Vec<Passive>,
    options: &ListenOptions,
    cancel: &CancellationToken,
) -> Result<Vec<Listening>, Error> {
    let mut listeners = Vec::with_capacity(addresses.len());
    for passive in addresses {
        if let Passive::Unix(path) = &passive {
            create_folder_of(path, &passive.to_string()).await?;
        }
        let listening = server.listen_with(passive, options.clone(), cancel.clone());
        listeners.push(listening.await?);
    }
    Ok(listeners)
}

/// Makes `set-connection` and `set-ssl` fail, unless they repeat the configuration. If the server
/// followed these rows, any client could open it to the network or replace its CA.
fn refuse_other_settings(server: &Server, listen: &[Passive], tls: Option<&Tls>) {
    let listen = listen.to_vec();
    server.constrain("Connection", move |row| {
        let target = row.get("target").and_then(Datum::as_str).unwrap_or_default();
        match target.parse() {
            Ok(passive) if listen.contains(&passive) => Ok(()),
            Ok(passive) => Err(format!(
                "weft takes no listener from the database: start weft nb with --listen={passive}, or weft run with --nb-listen={passive}"
            )),
            Err(error) => Err(format!("{error}, in --listen of weft nb or --nb-listen of weft run")),
        }
    });
    let files = tls.map(|tls| tls.files().clone());
    server.constrain("SSL", move |row| {
        let path = |column| row.get(column).and_then(Datum::as_str).map(Path::new);
        let is_same = files.as_ref().is_some_and(|files| {
            path("private_key") == Some(&files.private_key)
                && path("certificate") == Some(&files.certificate)
                && path("ca_cert") == Some(&files.ca_certificate)
        });
        if !is_same {
            return Err("weft takes no certificates from the database: start it with --private-key, --certificate and --ca-cert".to_owned());
        }
        match row.iter().find(|(column, _)| column.starts_with("ssl_")) {
            Some((column, _)) => Err(format!("weft always offers TLS 1.2 and 1.3 with fixed ciphers: leave {column} empty")),
            None => Ok(()),
        }
    });
}

async fn open(file: Option<PathBuf>) -> Result<Server, Error> {
    let Some(file) = file else {
        return Ok(Server::new(vec![Database::new(nb::database_schema())]));
    };
    create_folder_of(&file, &file.display().to_string()).await?;
    let opened = tokio::task::spawn_blocking(move || Stored::open(&file, nb::database_schema()));
    Ok(Server::stored(opened.await??)?)
}

/// Creates the folder of a file or a socket, if it is missing.
pub(crate) async fn create_folder_of(path: &Path, needed_by: &str) -> Result<(), Error> {
    let Some(folder) = path.parent().filter(|it| !it.as_os_str().is_empty()) else {
        return Ok(());
    };
    let created = tokio::fs::create_dir_all(folder).await;
    created.map_err(|source| Error::Folder {
        folder: folder.to_owned(),
        needed_by: needed_by.to_owned(),
        source,
    })
}

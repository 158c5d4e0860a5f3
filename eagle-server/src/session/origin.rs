//! Who sends the requests of a session, and what follows from that.

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    Client,
    /// The replication stream of this node's primary, or a piece of an archived one.
    Primary,
    /// An append-only file that is being loaded. No pause holds its requests, and its changes are not logged again.
    File,
    /// The source of slots that move here.
    Import,
}

impl Origin {
    /// Whether it is an application or a tool. Only these get replies, count in statistics of clients, and are denied
    /// the commands that servers send to each other.
    #[inline]
    pub fn is_client(self) -> bool {
        self == Origin::Client
    }

    /// Whether a server has run the request before. Then no gate, limit or rule of a dialect may refuse it, or the data would
    /// differ.
    #[inline]
    pub fn has_run_before(self) -> bool {
        !self.is_client()
    }

    /// Whether the request concerns the cluster: it may be redirected or forwarded, and may ask or change other nodes.
    #[inline]
    pub fn is_routed(self) -> bool {
        self.is_client()
    }

    /// Whether keys expire by this node's clock. Any other origin sends the deletions itself.
    #[inline]
    pub fn sees_expiry(self) -> bool {
        self.is_client()
    }

    /// Whether the request may wait for other clients or for background work. The rest of a stream would wait behind it.
    #[inline]
    pub fn may_wait(self) -> bool {
        self.is_client()
    }
}

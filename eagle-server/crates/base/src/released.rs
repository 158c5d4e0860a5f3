//! Methods that only released programs call, and the conversions between released types and those that can grow.

use crate::config::dialect::COLUMNS;
use crate::config::{Differences, Manners};

/// Each method returns a row that this view has no field for.
impl Manners {
    fn column(&self) -> &'static Differences {
        let found = COLUMNS.iter().find(|column| column.product == self.product);
        found.unwrap_or(&COLUMNS[0])
    }

    pub fn clusters_like_valkey(&self) -> bool {
        self.column().shows_zones
    }

    pub fn groups_by_shard_id(&self) -> bool {
        self.column().groups_by_shard_id
    }

    pub fn also_served_while_loading(&self) -> &'static [&'static str] {
        self.column().also_served_while_loading
    }

    pub fn script_key_is_elsewhere(&self) -> &'static str {
        self.column().script_key_is_elsewhere
    }
}

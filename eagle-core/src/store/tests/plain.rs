//! How a type brings a plain model of its own to the [model of the keyspace](super::model), without a change there.

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;

use super::model::{Op, Value};
use crate::store::{StoreError, View};

/// The model of one value.
pub(in crate::store) trait PlainValue:
    Any + Clone + Debug + Eq + Send + Sync
{
    /// The length that the store should report.
    fn len(&self) -> u64;

    fn into_value(self) -> Value {
        Value::Plain(AnyValue(Arc::new(self)))
    }
}

/// An operation on one value. It keeps the key's expiry, and removes or replaces a key that has expired.
pub(in crate::store) trait PlainOp: Debug + Send + Sync + Sized + 'static {
    type Value: PlainValue;

    /// Whether the operation replaces a value of any type.
    fn replaces(&self) -> bool;

    /// Runs the operation on the store.
    fn run(&self, view: &mut View<'_>, db: u8, key: &[u8]) -> Result<(), StoreError>;

    /// Runs the operation on the model; `None` is a missing key, or one that the operation replaces.
    fn apply(&self, old: Option<Self::Value>) -> Option<Self::Value>;

    /// The operation as a command on a key.
    fn on(self, db: u8, key: u8) -> Op {
        Op::Plain {
            db,
            key,
            op: Arc::new(self),
        }
    }
}

/// A [`PlainOp`] of any type.
pub(in crate::store) trait AnyOp: Debug + Send + Sync {
    fn run_in(&self, view: &mut View<'_>, db: u8, key: &[u8]) -> Result<(), StoreError>;

    fn apply_to(&self, old: Option<Value>) -> Result<Option<Value>, StoreError>;
}

impl<O: PlainOp> AnyOp for O {
    fn run_in(&self, view: &mut View<'_>, db: u8, key: &[u8]) -> Result<(), StoreError> {
        self.run(view, db, key)
    }

    fn apply_to(&self, old: Option<Value>) -> Result<Option<Value>, StoreError> {
        let old = match old.filter(|_| !self.replaces()) {
            None => None,
            Some(Value::Plain(AnyValue(value))) => {
                let value: &dyn Any = &*value;
                Some(
                    value
                        .downcast_ref::<O::Value>()
                        .ok_or(StoreError::WrongType)?
                        .clone(),
                )
            }
            Some(_) => return Err(StoreError::WrongType),
        };
        Ok(self.apply(old).map(PlainValue::into_value))
    }
}

/// A [`PlainValue`] of any type.
#[derive(Clone, Debug)]
pub(in crate::store) struct AnyValue(Arc<dyn Erased>);

impl AnyValue {
    pub(super) fn len(&self) -> u64 {
        self.0.length()
    }
}

impl PartialEq for AnyValue {
    fn eq(&self, other: &AnyValue) -> bool {
        let other: &dyn Any = &*other.0;
        self.0.equals(other)
    }
}

impl Eq for AnyValue {}

trait Erased: Any + Debug + Send + Sync {
    fn length(&self) -> u64;

    fn equals(&self, other: &dyn Any) -> bool;
}

impl<V: PlainValue> Erased for V {
    fn length(&self) -> u64 {
        self.len()
    }

    fn equals(&self, other: &dyn Any) -> bool {
        other.downcast_ref::<V>() == Some(self)
    }
}

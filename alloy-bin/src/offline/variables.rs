//! The function `sys.env` for a machine that lacks the variables of production: an unset variable is unknown, not empty.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alloy_config::{Function, FunctionError, Scope, Value};

#[derive(Default)]
struct Environment {
    /// The function of the agent, which checks the arguments.
    original: Option<Function>,
    /// The variables, if they are not those of the process.
    given: Option<BTreeMap<String, String>>,
    unset: BTreeSet<String>,
}

thread_local! {
    /// Functions of the language are plain pointers, so their state has to stand beside them.
    static ENVIRONMENT: RefCell<Environment> = RefCell::default();
}

/// Returns the standard library with the `given` variables, or with those of the process. It is valid on this thread,
/// until the next call.
pub(crate) fn stdlib(hostname: &str, given: Option<BTreeMap<String, String>>) -> Scope {
    let mut scope = alloy_config::stdlib(hostname);
    let Some((_, Value::Object(sys))) = scope.resolve(&["sys"]) else {
        return scope;
    };
    let Some(Value::Function(original)) = sys.get("env") else {
        return scope;
    };
    let function = Value::Function(Function {
        name: original.name,
        call: env,
    });
    ENVIRONMENT.set(Environment {
        original: Some(*original),
        given,
        unset: BTreeSet::new(),
    });
    let sys = sys.with([("env".into(), function.clone())]);
    scope.set("sys", Value::Object(Arc::new(sys)));
    scope.set("env", function);
    scope
}

/// Returns the unset variables that expressions have asked for since the last call of [`stdlib`].
pub(crate) fn unset_variables() -> BTreeSet<String> {
    ENVIRONMENT.with_borrow(|environment| environment.unset.clone())
}

fn env(arguments: &[Value]) -> Result<Value, FunctionError> {
    ENVIRONMENT.with_borrow_mut(|environment| {
        let original = environment.original.expect("`stdlib` has set it");
        let of_process = (original.call)(arguments)?;
        let [Value::String(name)] = arguments else {
            return Ok(of_process);
        };
        let value = match &environment.given {
            Some(given) => given.get(&**name).map(|value| value.as_str().into()),
            None => std::env::vars_os()
                .any(|(other, _)| other == **name)
                .then_some(of_process),
        };
        Ok(value.unwrap_or_else(|| {
            environment.unset.insert(name.to_string());
            Value::Unknown("string")
        }))
    })
}

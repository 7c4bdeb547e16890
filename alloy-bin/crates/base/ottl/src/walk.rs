//! Walks over a message and stops at each item of a context, to change it.

use std::collections::VecDeque;

use crate::context::{Context, Point, Scene};
use crate::map::Map;
use crate::message::Message;
use crate::metric::data_field;
use crate::problem::Fault;

/// The largest number of metrics that functions may create for one scope of one message. Without a
/// limit, `copy_metric()` without a condition would copy its copies forever.
const CREATED_MAX: usize = 10_000;

/// The messages with the items of a request, of a resource and of a scope.
pub(crate) const INNER: [u64; 3] = [1, 2, 2];
/// The field with the events of a span, and the one with the data points of a metric's data.
pub(crate) const EVENTS: u64 = 11;
pub(crate) const POINTS: u64 = 1;

/// A function that is called for each item.
pub(crate) type Visit<'v, 'b> = dyn FnMut(&mut Scene<'_, 'b>) -> Result<(), Fault> + 'v;

/// Calls `visit` for each item of the context, which is one of the signal's.
pub(crate) fn walk<'b>(
    request: &mut Message<'b>,
    context: Context,
    visit: &mut Visit<'_, 'b>,
) -> Result<(), Fault> {
    let mut resources = request.take(INNER[0]);
    for resource in &mut resources {
        if context == Context::Resource {
            let [one, two, three] = &mut <[Message<'_>; 3]>::default();
            visit(&mut scene([resource, one, two, three], Point::Number))?;
            continue;
        }
        let mut scopes = resource.take(INNER[1]);
        for scope in &mut scopes {
            walk_scope(resource, scope, context, visit)?;
        }
        resource.put(INNER[1], scopes);
    }
    request.put(INNER[0], resources);
    Ok(())
}

pub(crate) fn scene<'s, 'b>(places: [&'s mut Message<'b>; 4], point: Point) -> Scene<'s, 'b> {
    Scene { places, point, cache: Map::default(), created: Vec::new(), room: CREATED_MAX }
}

fn walk_scope<'b>(
    resource: &mut Message<'b>,
    scope: &mut Message<'b>,
    context: Context,
    visit: &mut Visit<'_, 'b>,
) -> Result<(), Fault> {
    let (mut one, mut two) = (Message::default(), Message::default());
    if context == Context::Scope {
        return visit(&mut scene([resource, scope, &mut one, &mut two], Point::Number));
    }
    let mut items = VecDeque::from(scope.take(INNER[2]));
    let mut done = Vec::with_capacity(items.len());
    let mut room = CREATED_MAX;
    while let Some(mut item) = items.pop_front() {
        match context {
            Context::SpanEvent if !item.has(EVENTS) => {}
            Context::SpanEvent => {
                let mut events = item.take(EVENTS);
                for event in &mut events {
                    visit(&mut scene([resource, scope, &mut item, event], Point::Number))?;
                }
                item.put(EVENTS, events);
            }
            Context::DataPoint => {
                if let Some(data) = data_field(&item) {
                    let point = Point::in_field(data).expect("a field with data");
                    let mut points = item.inner(data).take(POINTS);
                    for message in &mut points {
                        let mut scene = scene([resource, scope, &mut item, message], point);
                        scene.room = room;
                        visit(&mut scene)?;
                        room = scene.room;
                        items.extend(scene.created);
                    }
                    item.inner(data).put(POINTS, points);
                }
            }
            _ => {
                let mut scene = scene([resource, scope, &mut item, &mut one], Point::Number);
                scene.room = room;
                visit(&mut scene)?;
                room = scene.room;
                // Created metrics come last, and are visited, too.
                items.extend(scene.created);
            }
        }
        done.push(item);
    }
    scope.put(INNER[2], done);
    Ok(())
}

//! Walks over a message and stops at each item of a context, to change it.

use std::collections::VecDeque;

use crate::context::{Context, Point, Scene};
use crate::map::Map;
use crate::message::Message;
use crate::metric::data_field;
use crate::problem::Fault;
use alloy_formats::proto::otlp::{export_request, metric_data, resource_items, scope_items, span};

/// The largest number of metrics that functions may create for one scope of one message. Without a
/// limit, `copy_metric()` without a condition would copy its copies forever.
const CREATED_MAX: usize = 10_000;

/// A function that is called for each item.
pub(crate) type Visit<'v, 'b> = dyn FnMut(&mut Scene<'_, 'b>) -> Result<(), Fault> + 'v;

/// Calls `visit` for each item of the context, which is one of the signal's.
pub(crate) fn walk<'b>(
    request: &mut Message<'b>,
    context: Context,
    visit: &mut Visit<'_, 'b>,
) -> Result<(), Fault> {
    let mut resources = request.take(export_request::RESOURCES);
    for resource in &mut resources {
        if context == Context::Resource {
            let [one, two, three] = &mut <[Message<'_>; 3]>::default();
            visit(&mut scene([resource, one, two, three], Point::Number))?;
            continue;
        }
        let mut scopes = resource.take(resource_items::SCOPES);
        for scope in &mut scopes {
            walk_scope(resource, scope, context, visit)?;
        }
        resource.put(resource_items::SCOPES, scopes);
    }
    request.put(export_request::RESOURCES, resources);
    Ok(())
}

pub(crate) fn scene<'s, 'b>(places: [&'s mut Message<'b>; 4], point: Point) -> Scene<'s, 'b> {
    Scene {
        places,
        point,
        cache: Map::default(),
        created: Vec::new(),
        room: CREATED_MAX,
    }
}

fn walk_scope<'b>(
    resource: &mut Message<'b>,
    scope: &mut Message<'b>,
    context: Context,
    visit: &mut Visit<'_, 'b>,
) -> Result<(), Fault> {
    let (mut one, mut two) = (Message::default(), Message::default());
    if context == Context::Scope {
        return visit(&mut scene(
            [resource, scope, &mut one, &mut two],
            Point::Number,
        ));
    }
    let mut items = VecDeque::from(scope.take(scope_items::ITEMS));
    let mut done = Vec::with_capacity(items.len());
    let mut room = CREATED_MAX;
    while let Some(mut item) = items.pop_front() {
        match context {
            Context::SpanEvent if !item.has(span::EVENTS) => {}
            Context::SpanEvent => {
                let mut events = item.take(span::EVENTS);
                for event in &mut events {
                    visit(&mut scene(
                        [resource, scope, &mut item, event],
                        Point::Number,
                    ))?;
                }
                item.put(span::EVENTS, events);
            }
            Context::DataPoint => {
                if let Some(data) = data_field(&item) {
                    let point = Point::in_field(data).expect("a field with data");
                    let mut points = item.inner(data).take(metric_data::DATA_POINTS);
                    for message in &mut points {
                        let mut scene = scene([resource, scope, &mut item, message], point);
                        scene.room = room;
                        visit(&mut scene)?;
                        room = scene.room;
                        items.extend(scene.created);
                    }
                    item.inner(data).put(metric_data::DATA_POINTS, points);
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
    scope.put(scope_items::ITEMS, done);
    Ok(())
}

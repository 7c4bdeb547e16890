//! Walks over a message and stops at each item of a context, to change it. An item is written as soon as it was
//! visited, so the next one can use its memory.

use std::collections::VecDeque;

use crate::context::{Context, Point, Scene};
use crate::map::Map;
use crate::message::Message;
use crate::metric::data_field;
use crate::problem::Fault;
use crate::search::messages;
use alloy_formats::proto::otlp::{export_request, metric_data, resource_items, scope_items, span};
use alloy_formats::wire::{Fields, WholeField};

/// The largest number of metrics that functions may create for one scope of one message. Without a
/// limit, `copy_metric()` without a condition would copy its copies forever.
const CREATED_MAX: usize = 10_000;

/// A function that is called for each item.
pub(crate) type Visit<'v, 'b> = dyn FnMut(&mut Scene<'_, 'b>) -> Result<(), Fault> + 'v;

/// Calls `visit` for each item of the context, which is one of the signal's. Returns the message if it was changed.
pub(crate) fn walk<'b>(
    request: &'b [u8],
    context: Context,
    visit: &mut Visit<'_, 'b>,
) -> Result<Option<Vec<u8>>, Fault> {
    let mut walk = Walk {
        context,
        visit,
        scopes: Vec::new(),
        items: Vec::new(),
        created: VecDeque::new(),
        room: 0,
    };
    let (mut out, mut is_changed) = (Vec::with_capacity(request.len() + request.len() / 8), false);
    for field in Fields::whole(request).flatten() {
        match field.number {
            export_request::RESOURCES => is_changed |= walk.resource(field, &mut out)?,
            _ => out.extend_from_slice(field.whole),
        }
    }
    Ok(is_changed.then_some(out))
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

/// One pass over a message. Each function writes its part of the message, and returns true if that was changed.
struct Walk<'w, 'v, 'b> {
    context: Context,
    visit: &'w mut Visit<'v, 'b>,
    /// The written scopes of the current resource, and the written items of the current scope. They wait here, because
    /// a later item may change the fields before them.
    scopes: Vec<u8>,
    items: Vec<u8>,
    /// The metrics that were created for the current scope, and the number that may still be created.
    created: VecDeque<Message<'b>>,
    room: usize,
}

impl<'b> Walk<'_, '_, 'b> {
    fn resource(&mut self, field: WholeField<'b>, out: &mut Vec<u8>) -> Result<bool, Fault> {
        let content = field.content().unwrap_or_default();
        if self.context == Context::Resource {
            let mut resource = Message::of(&field);
            let [one, two, three] = &mut <[Message<'_>; 3]>::default();
            self.visit([&mut resource, one, two, three], Point::Number)?;
            return Ok(resource.write(field.number, out));
        }
        let mut resource = Message::without(content, resource_items::SCOPES);
        let mut is_changed = false;
        self.scopes.clear();
        for scope in messages(content, resource_items::SCOPES) {
            is_changed |= self.scope(&mut resource, scope)?;
        }
        Ok(write(field, &resource, (&self.scopes, is_changed), out))
    }

    fn scope(&mut self, resource: &mut Message<'b>, field: WholeField<'b>) -> Result<bool, Fault> {
        let content = field.content().unwrap_or_default();
        if self.context == Context::Scope {
            let mut scope = Message::of(&field);
            let [one, two] = &mut <[Message<'_>; 2]>::default();
            self.visit([resource, &mut scope, one, two], Point::Number)?;
            return Ok(scope.write(field.number, &mut self.scopes));
        }
        let mut scope = Message::without(content, scope_items::ITEMS);
        let mut is_changed = false;
        self.room = CREATED_MAX;
        self.items.clear();
        self.items.reserve(content.len() + content.len() / 8);
        for item in messages(content, scope_items::ITEMS) {
            is_changed |= self.item([resource, &mut scope], Message::of(&item))?;
        }
        // Created metrics come last, and are visited, too.
        while let Some(metric) = self.created.pop_front() {
            self.item([resource, &mut scope], metric)?;
            is_changed = true;
        }
        Ok(write(
            field,
            &scope,
            (&self.items, is_changed),
            &mut self.scopes,
        ))
    }

    fn item(
        &mut self,
        around: [&mut Message<'b>; 2],
        mut item: Message<'b>,
    ) -> Result<bool, Fault> {
        let [resource, scope] = around;
        match self.context {
            Context::SpanEvent if !item.has(span::EVENTS) => {}
            Context::SpanEvent => {
                let mut events = item.take(span::EVENTS);
                for event in &mut events {
                    self.visit([resource, scope, &mut item, event], Point::Number)?;
                }
                item.put(span::EVENTS, events);
            }
            Context::DataPoint => {
                if let Some(data) = data_field(&item) {
                    let point = Point::in_field(data).expect("a field with data");
                    let mut points = item.inner(data).take(metric_data::DATA_POINTS);
                    for message in &mut points {
                        self.visit([resource, scope, &mut item, message], point)?;
                    }
                    item.inner(data).put(metric_data::DATA_POINTS, points);
                }
            }
            _ => self.visit(
                [resource, scope, &mut item, &mut Message::default()],
                Point::Number,
            )?,
        }
        Ok(item.write(scope_items::ITEMS, &mut self.items))
    }

    fn visit(&mut self, places: [&mut Message<'b>; 4], point: Point) -> Result<(), Fault> {
        let mut scene = scene(places, point);
        scene.room = self.room;
        (self.visit)(&mut scene)?;
        self.room = scene.room;
        self.created.extend(scene.created.drain(..));
        Ok(())
    }
}

/// Writes a resource or a scope around its written content. Without a change, it keeps the bytes that were received.
fn write(
    received: WholeField<'_>,
    message: &Message<'_>,
    (content, has_changes): (&[u8], bool),
    out: &mut Vec<u8>,
) -> bool {
    let is_changed = has_changes || message.is_changed();
    if is_changed {
        message.write_around(received.number, content, out);
    } else {
        out.extend_from_slice(received.whole);
    }
    is_changed
}

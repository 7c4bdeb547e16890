//! Finds the items for which a condition holds. Conditions change nothing, so a message is read where it is, and
//! only what is left out makes a copy necessary.

use alloy_formats::proto::otlp::{export_request, metric_data, resource_items, scope_items, span};
use alloy_formats::wire::{Fields, WholeField};

use crate::context::{Context, Point, Scene};
use crate::message::{Message, put_delimited};
use crate::metric::data_field;
use crate::problem::Fault;
use crate::statements::Memory;
use crate::walk::scene;

/// A function that is called for each item. It returns true for an item that is wanted.
pub(crate) type Judge<'j, 'b> =
    dyn FnMut(&mut Scene<'_, 'b>, &mut Memory) -> Result<bool, Fault> + 'j;

/// Returns the fields of the wanted items, in their order. If all items of a scope, a resource or a metric are
/// wanted, the field of that message is returned in their place.
pub(crate) fn search<'b>(
    request: &'b [u8],
    context: Context,
    memory: Memory,
    judge: &mut Judge<'_, 'b>,
) -> Result<Vec<&'b [u8]>, Fault> {
    let mut search = Search {
        context,
        memory,
        judge,
        found: Vec::new(),
    };
    for resource in messages(request, export_request::RESOURCES) {
        search.resource(resource)?;
    }
    Ok(search.found)
}

/// Copies a message without some of its fields, which come in their order. They may be in inner messages.
pub(crate) fn copy_without<'b>(message: &'b [u8], gone: &mut &[&'b [u8]], out: &mut Vec<u8>) {
    for WholeField {
        number,
        whole,
        value,
    } in Fields::whole(message).flatten()
    {
        match gone.split_first() {
            Some((next, rest)) if next.as_ptr() == whole.as_ptr() => *gone = rest,
            Some((next, _)) if whole.as_ptr_range().contains(&next.as_ptr()) => {
                let content = value.bytes().unwrap_or_default();
                let mut inner = Vec::with_capacity(content.len());
                copy_without(content, gone, &mut inner);
                put_delimited(out, number, &inner);
            }
            _ => out.extend_from_slice(whole),
        }
    }
}

/// Returns the inner messages with this number.
pub(crate) fn messages(message: &[u8], number: u64) -> impl Iterator<Item = WholeField<'_>> {
    Fields::whole(message)
        .flatten()
        .filter(move |field| field.number == number)
}

struct Search<'s, 'b> {
    context: Context,
    memory: Memory,
    judge: &'s mut Judge<'s, 'b>,
    found: Vec<&'b [u8]>,
}

impl<'b> Search<'_, 'b> {
    fn judge(&mut self, places: [&mut Message<'b>; 4], point: Point) -> Result<bool, Fault> {
        (self.judge)(&mut scene(places, point), &mut self.memory)
    }

    fn resource(&mut self, field: WholeField<'b>) -> Result<(), Fault> {
        self.memory.forget();
        if self.context == Context::Resource {
            let mut resource = Message::of(&field);
            let [one, two, three] = &mut <[Message<'_>; 3]>::default();
            if self.judge([&mut resource, one, two, three], Point::Number)?
                || !resource.has(resource_items::SCOPES)
            {
                self.found.push(field.whole);
            }
            return Ok(());
        }
        let (content, begin, mut has_rest) =
            (field.content().unwrap_or_default(), self.found.len(), false);
        let mut resource = Message::without(content, resource_items::SCOPES);
        for scope in messages(content, resource_items::SCOPES) {
            has_rest |= self.scope(&mut resource, scope)?;
        }
        self.sum_up(begin, has_rest, field);
        Ok(())
    }

    /// Returns false if nothing of the scope is left.
    fn scope(&mut self, resource: &mut Message<'b>, field: WholeField<'b>) -> Result<bool, Fault> {
        let (content, begin, mut has_rest) =
            (field.content().unwrap_or_default(), self.found.len(), false);
        if self.context == Context::Scope {
            let mut scope = Message::of(&field);
            let [one, two] = &mut <[Message<'_>; 2]>::default();
            has_rest = !self.judge([resource, &mut scope, one, two], Point::Number)?
                && scope.has(scope_items::ITEMS);
        } else {
            let mut scope = Message::without(content, scope_items::ITEMS);
            for item in messages(content, scope_items::ITEMS) {
                has_rest |= self.item([resource, &mut scope], item)?;
            }
        }
        self.sum_up(begin, has_rest, field);
        Ok(has_rest)
    }

    /// Returns false if nothing of the span, log record or metric is left.
    fn item(
        &mut self,
        around: [&mut Message<'b>; 2],
        field: WholeField<'b>,
    ) -> Result<bool, Fault> {
        let [resource, scope] = around;
        let content = field.content().unwrap_or_default();
        let mut item = Message::of(&field);
        match self.context {
            Context::SpanEvent => {
                for event in messages(content, span::EVENTS) {
                    if self.judge(
                        [resource, scope, &mut item, &mut Message::of(&event)],
                        Point::Number,
                    )? {
                        self.found.push(event.whole);
                    }
                }
                Ok(true)
            }
            Context::DataPoint => {
                let Some(number) = data_field(&item) else {
                    return Ok(true);
                };
                let point = Point::in_field(number).expect("a field with data");
                let (begin, mut has_rest) = (self.found.len(), false);
                let data = messages(content, number)
                    .last()
                    .and_then(|data| data.content())
                    .unwrap_or_default();
                *item.inner(number) = Message::without(data, metric_data::DATA_POINTS);
                for one in messages(data, metric_data::DATA_POINTS) {
                    if self.judge([resource, scope, &mut item, &mut Message::of(&one)], point)? {
                        self.found.push(one.whole);
                    } else {
                        has_rest = true;
                    }
                }
                self.sum_up(begin, has_rest, field);
                Ok(has_rest)
            }
            _ => {
                let is_found = self.judge(
                    [resource, scope, &mut item, &mut Message::default()],
                    Point::Number,
                )?;
                if is_found {
                    self.found.push(field.whole);
                }
                Ok(!is_found)
            }
        }
    }

    /// Replaces everything that was found in a message by the message itself, if nothing of it is left.
    fn sum_up(&mut self, begin: usize, has_rest: bool, field: WholeField<'b>) {
        if !has_rest {
            self.found.truncate(begin);
            self.found.push(field.whole);
        }
    }
}

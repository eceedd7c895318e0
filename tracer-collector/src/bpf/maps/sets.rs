//! Reads the tags of a cache. See [`tracer_common::slots`].

use std::{borrow::Borrow, io};

use aya::maps::{Array, MapData};
use tracer_common::slots::{Set, place};

use crate::sys::{self, memory::ArrayView};

/// The indexes of the values that are in use, with their tags. `len`: the length of the array of values.
pub fn used_places(
    sets: &Array<impl Borrow<MapData>, Set>,
    len: u32,
) -> io::Result<Vec<(u32, u64)>> {
    let (mut used, mut set) = (Vec::new(), 0);
    let add = |tags: Set| {
        let tags = (0..).zip(tags).filter(|(_, tag)| *tag != 0);
        used.extend(tags.map(|(way, tag)| (place(len, set, way), tag)));
        set += 1;
    };
    match ArrayView::new(sets, 0..sets.len()) {
        Ok(view) => (0..sets.len()).map(|set| view.get(set)).for_each(add),
        Err(_not_mappable) => sys::each_of_array(sets, add)?,
    }
    Ok(used)
}

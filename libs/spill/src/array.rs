//! The array, and the choice of where it lives.

use std::ops::{Deref, DerefMut};
use std::{fmt, io};

use bytemuck::Pod;

use crate::budget::{Budget, Charge, Place};
use crate::mapping::{self, Mapping};

/// Up to this size an array is on the heap, whatever the budget: a process has only so many
/// mappings and files.
const MAX_HEAP_BYTES: usize = 128 << 10;

/// A growable array of plain values, in memory or in a file. It dereferences to a slice.
///
/// Growth fails if the system has no memory or the device is full. The array is then unchanged.
pub struct Array<T> {
    storage: Storage<T>,
    len: usize,
    /// The bytes of `storage`.
    charge: Charge,
}

enum Storage<T> {
    /// Its length is the capacity of the array.
    Heap(Vec<T>),
    Mapped(Mapping),
}

impl<T: Pod> Storage<T> {
    #[inline]
    fn first(&self, count: usize) -> &[T] {
        match self {
            Self::Heap(values) => &values[..count],
            Self::Mapped(map) => bytemuck::cast_slice(&map.bytes()[..count * size_of::<T>()]),
        }
    }

    #[inline]
    fn first_mut(&mut self, count: usize) -> &mut [T] {
        match self {
            Self::Heap(values) => &mut values[..count],
            Self::Mapped(map) => {
                bytemuck::cast_slice_mut(&mut map.bytes_mut()[..count * size_of::<T>()])
            }
        }
    }
}

impl<T: Pod> Array<T> {
    /// An empty array, which has allocated nothing.
    pub fn new(budget: &Budget) -> Self {
        const { assert!(size_of::<T>() > 0 && align_of::<T>() <= 4096) };
        Self { storage: Storage::Heap(Vec::new()), len: 0, charge: budget.charge(0) }
    }

    /// The budget that it counts against.
    pub fn budget(&self) -> &Budget {
        self.charge.budget()
    }

    /// How many values it can hold without growing.
    #[inline]
    pub fn capacity(&self) -> usize {
        self.charge.bytes() / size_of::<T>()
    }

    /// The bytes that it takes, in memory or in its file.
    pub fn allocated_bytes(&self) -> usize {
        self.charge.bytes()
    }

    /// Whether it has moved to a file.
    pub fn is_in_file(&self) -> bool {
        self.charge.place() == Place::File
    }

    /// Makes room for `additional` more values, so that adding them cannot fail.
    #[inline]
    pub fn reserve(&mut self, additional: usize) -> io::Result<()> {
        if additional <= self.capacity() - self.len { Ok(()) } else { self.grow(additional) }
    }

    /// Appends a value.
    #[inline]
    pub fn push(&mut self, value: T) -> io::Result<()> {
        self.lengthen(1)?[0] = value;
        Ok(())
    }

    /// Appends values.
    pub fn extend_from_slice(&mut self, values: &[T]) -> io::Result<()> {
        self.lengthen(values.len())?.copy_from_slice(values);
        Ok(())
    }

    /// Changes the length. New places get `value`.
    pub fn resize(&mut self, len: usize, value: T) -> io::Result<()> {
        self.truncate(len);
        self.lengthen(len - self.len)?.fill(value);
        Ok(())
    }

    /// Removes the last value.
    pub fn pop(&mut self) -> Option<T> {
        let last = *self.last()?;
        self.len -= 1;
        Some(last)
    }

    /// Keeps the first `len` values, and the capacity.
    pub fn truncate(&mut self, len: usize) {
        self.len = self.len.min(len);
    }

    /// Removes all values, and frees the memory or the file.
    pub fn clear(&mut self) {
        *self = Self::new(self.budget());
    }

    /// Frees the capacity that is not used.
    pub fn shrink_to_fit(&mut self) -> io::Result<()> {
        self.reallocate(self.len * size_of::<T>())
    }

    /// Moves to a file if the budget is exceeded, or back to memory if that leaves an eighth of
    /// the budget free. A move copies the array.
    pub fn rebalance(&mut self) -> io::Result<()> {
        self.reallocate(self.charge.bytes())
    }

    #[inline]
    fn lengthen(&mut self, additional: usize) -> io::Result<&mut [T]> {
        self.reserve(additional)?;
        let start = self.len;
        self.len += additional;
        Ok(&mut self[start..])
    }

    #[cold]
    fn grow(&mut self, additional: usize) -> io::Result<()> {
        let needed = self.len.checked_add(additional).and_then(|n| n.checked_mul(size_of::<T>()));
        let needed = needed.filter(|&n| n < usize::MAX / 4).ok_or(io::ErrorKind::OutOfMemory)?;
        let now = self.charge.bytes();
        // A mapping grows without a copy, so small steps are cheap.
        let step = if now < MAX_HEAP_BYTES { now.max(32) } else { now / 8 };
        self.reallocate(needed.max(now + step))
    }

    fn reallocate(&mut self, bytes: usize) -> io::Result<()> {
        if bytes <= MAX_HEAP_BYTES {
            return self.move_to_heap(bytes / size_of::<T>());
        }
        let bytes = mapping::rounded(bytes);
        let place = self.place_for(bytes);
        match &mut self.storage {
            Storage::Mapped(map) if place == self.charge.place() => map.resize(bytes)?,
            _ => {
                let map = match self.budget().directory().filter(|_| place == Place::File) {
                    Some(directory) => Mapping::in_directory(directory, bytes)?,
                    None => Mapping::anonymous(bytes)?,
                };
                self.move_into(Storage::Mapped(map));
            }
        }
        self.charge.move_to(place, bytes);
        Ok(())
    }

    fn place_for(&self, bytes: usize) -> Place {
        let budget = self.budget();
        let fits = match self.charge.place() {
            Place::Memory => budget.has_room_for(bytes.saturating_sub(self.charge.bytes())),
            // The margin keeps an array near the limit from moving to and fro.
            Place::File => budget.has_room_for(bytes.saturating_add(budget.limit() / 8)),
        };
        if fits || budget.directory().is_none() { Place::Memory } else { Place::File }
    }

    fn move_to_heap(&mut self, capacity: usize) -> io::Result<()> {
        if matches!(&self.storage, Storage::Heap(values) if values.len() == capacity) {
            return Ok(());
        }
        let mut values = Vec::new();
        values.try_reserve_exact(capacity)?;
        values.resize(capacity, T::zeroed());
        self.move_into(Storage::Heap(values));
        self.charge.move_to(Place::Memory, capacity * size_of::<T>());
        Ok(())
    }

    fn move_into(&mut self, mut storage: Storage<T>) {
        storage.first_mut(self.len).copy_from_slice(self);
        self.storage = storage;
    }
}

impl<T: Pod> Deref for Array<T> {
    type Target = [T];

    #[inline]
    fn deref(&self) -> &[T] {
        self.storage.first(self.len)
    }
}

impl<T: Pod> DerefMut for Array<T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut [T] {
        self.storage.first_mut(self.len)
    }
}

impl<T> fmt::Debug for Array<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Array")
            .field("len", &self.len)
            .field("bytes", &self.charge.bytes())
            .field("place", &self.charge.place())
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budget(limit: usize) -> Budget {
        Budget::new(limit, Some(std::env::temp_dir()))
    }

    #[test]
    fn values_survive_the_way_to_a_file_and_back() {
        let budget = budget(1 << 20);
        let mut array = Array::<[u32; 3]>::new(&budget);
        for n in 0..150_000 {
            array.push([n, 1, !n]).unwrap();
            assert!(!budget.is_exceeded());
        }
        assert!(array.is_in_file());
        assert_eq!((budget.in_memory(), budget.in_files()), (0, array.allocated_bytes()));
        for len in [150_000, 100_000, 20_000, 100] {
            array.truncate(len);
            array.shrink_to_fit().unwrap();
            assert_eq!(array.is_in_file(), len >= 100_000);
            assert!(array.iter().copied().eq((0..len as u32).map(|n| [n, 1, !n])));
        }
        assert_eq!((budget.in_memory(), budget.in_files()), (1200, 0));
        drop(array);
        assert_eq!(budget.in_memory(), 0);
    }

    #[test]
    fn an_array_follows_the_limit_and_other_charges() {
        let budget = budget(4 << 20);
        let mut array = Array::new(&budget);
        array.resize(1 << 20, 7u8).unwrap();
        let charge = budget.charge(4 << 20);
        array.rebalance().unwrap();
        assert!(array.is_in_file());
        drop(charge);
        array.rebalance().unwrap();
        assert!(!array.is_in_file());
        budget.set_limit(0);
        array.rebalance().unwrap();
        assert!(array.is_in_file());
        assert_eq!(*array, *vec![7; 1 << 20]);
    }

    #[test]
    fn without_a_directory_it_stays_in_memory() {
        let budget = Budget::new(0, None);
        let mut array = Array::new(&budget);
        array.resize(1 << 20, 0u8).unwrap();
        assert!(!array.is_in_file());
        assert!(budget.is_exceeded());
    }

    #[test]
    fn a_failed_growth_changes_nothing() {
        let budget = Budget::new(0, Some("/dev/null/no-directory".into()));
        let mut array = Array::new(&budget);
        array.extend_from_slice(&[1u64, 2]).unwrap();
        assert!(array.resize(1 << 20, 0).is_err());
        assert!(array.reserve(usize::MAX).is_err());
        assert_eq!(*array, [1, 2]);
        assert_eq!(budget.in_files(), 0);
    }
}

//! Numbers for values, so that a state is small and cheap to compare.

use core::hash::Hash;
use core::ops::Index;
use std::collections::HashMap;
use std::rc::Rc;

use super::hasher::Fast;

/// A table that stores each distinct value once. It compares values in full.
pub struct Table<T> {
    values: Vec<Rc<T>>,
    numbers: HashMap<Rc<T>, u32, Fast>,
}

impl<T: Eq + Hash> Table<T> {
    /// Returns the number of `value`. A new value gets the next number, from 0 on.
    pub fn number(&mut self, value: T) -> u32 {
        if let Some(number) = self.numbers.get(&value) {
            return *number;
        }
        let number = self.values.len() as u32;
        let value = Rc::new(value);
        self.values.push(Rc::clone(&value));
        self.numbers.insert(value, number);
        number
    }
}

impl<T> Default for Table<T> {
    fn default() -> Self {
        Self {
            values: Vec::new(),
            numbers: HashMap::default(),
        }
    }
}

impl<T> Index<u32> for Table<T> {
    type Output = T;

    fn index(&self, number: u32) -> &T {
        &self.values[number as usize]
    }
}

//! The elements of a table, at positions as Lua's library counts them. Loops check the table once.

use std::ops::RangeInclusive;

use mlua_sys as sys;

use super::{Stack, Value};

impl Stack<'_> {
    /// Calls `visit` with each position and its element.
    #[inline]
    pub(crate) fn visit_elements<E>(
        &mut self,
        table: i32,
        positions: RangeInclusive<i32>,
        mut visit: impl FnMut(&Self, i32, Value<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let table = self.table(table);
        let top = self.top();
        self.reserve(1);
        for position in positions {
            // SAFETY: There is room, and the table is checked. `visit` can neither replace the
            // table nor keep what it borrows.
            unsafe {
                sys::lua_rawgeti_(self.lua, table, position);
                let visited = visit(self, position, self.value_at(-1));
                sys::lua_settop(self.lua, top);
                visited?;
            }
        }
        Ok(())
    }

    /// Copies the element at each position to the place that lies `distance` behind it.
    pub(crate) fn move_elements(
        &mut self,
        table: i32,
        positions: impl Iterator<Item = i32>,
        distance: i32,
    ) {
        let table = self.table(table);
        self.reserve(2);
        for from in positions {
            let to = from + distance;
            // SAFETY: There is room, and the table is checked. Only what is pushed here is removed.
            unsafe {
                // Lua makes a key even for nil, and goes through the whole table to find it room.
                if sys::lua_rawgeti(self.lua, table, from.into()) == sys::LUA_TNIL {
                    let is_absent = sys::lua_rawgeti(self.lua, table, to.into()) == sys::LUA_TNIL;
                    sys::lua_pop(self.lua, 1);
                    if is_absent {
                        sys::lua_pop(self.lua, 1);
                        continue;
                    }
                }
                sys::lua_rawseti_(self.lua, table, to);
            }
        }
    }

    /// Pops a value, and stores it in a table.
    pub(crate) fn set_element_of(&mut self, table: i32, position: i32) {
        // SAFETY: The table is checked, so there is a value on top.
        unsafe { sys::lua_rawseti_(self.lua, self.table(table), position) };
    }

    /// Stores a string in a table.
    pub(crate) fn store_bytes(&self, table: i32, position: i32, bytes: &[u8]) {
        let table = self.table(table);
        self.push_bytes(bytes);
        // SAFETY: The table is checked. Only the new string is removed, which nothing borrows.
        unsafe { sys::lua_rawseti_(self.lua, table, position) };
    }
}

//! [`Stack`]: the values of one Lua call.
//!
//! Indices are Lua's: from 1 upwards, or from -1 for the top downwards. Methods that remove values
//! borrow the stack mutably, so a borrowed string cannot be collected.

use std::cell::RefMut;
use std::ptr;

use mlua_sys::{self as sys, lua_State};

use super::state::GlobalState;
use crate::run_state::RunState;

/// A value on the stack.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Value<'s> {
    /// Nil, or an index beyond the top of the stack.
    Nil,
    Boolean(bool),
    Number(f64),
    String(&'s [u8]),
    Table,
    Function,
    Thread,
    /// `cjson.null`, the only userdata.
    Null,
}

/// A value that is kept until its state is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reference(i32);

/// The stack of the running function, or of a state that runs nothing.
pub(crate) struct Stack<'s> {
    pub(super) lua: *mut lua_State,
    pub(super) shared: &'s GlobalState,
    /// Slots up to this index exist without a call of `lua_checkstack`.
    granted: i32,
}

impl Stack<'_> {
    /// # Safety
    /// `lua` must be a thread of an open [`State`](super::State) that nothing else uses meanwhile,
    /// with `LUA_MINSTACK` slots above the index `top`.
    pub(super) unsafe fn new(lua: *mut lua_State, top: i32) -> Self {
        let mut shared = ptr::null_mut();
        // SAFETY: The allocator's user data is the `GlobalState` of the state.
        let shared = unsafe {
            sys::lua_getallocf(lua, &mut shared);
            &*shared.cast::<GlobalState>()
        };
        Self { lua, shared, granted: top + sys::LUA_MINSTACK }
    }

    pub(crate) fn run(&self) -> RefMut<'_, RunState> {
        self.shared.run.borrow_mut()
    }

    pub(crate) fn top(&self) -> i32 {
        // SAFETY: The state is open.
        unsafe { sys::lua_gettop(self.lua) }
    }

    /// Whether `bytes` more are within the memory limit, and a few more values fit on the stack.
    /// Code that recurses or pushes in a loop must ask.
    pub(crate) fn has_room(&self, bytes: usize) -> bool {
        self.has_memory(bytes) && self.has_slots(8)
    }

    /// Whether `bytes` more are within the memory limit, and the server has them. It reserves them
    /// twice, since they may lie in a buffer that grows by doubling.
    pub(crate) fn has_memory(&self, bytes: usize) -> bool {
        let total = self.shared.bytes.get().saturating_add(bytes);
        total <= self.shared.bytes_max && self.shared.reserve(total + bytes)
    }

    fn has_slots(&self, slots: i32) -> bool {
        // SAFETY: Growing the stack only allocates.
        self.top() + slots <= self.granted || unsafe { sys::lua_checkstack(self.lua, slots) != 0 }
    }

    pub(super) fn reserve(&self, slots: i32) {
        assert!(self.has_slots(slots), "the Lua stack is full");
    }

    /// The positive index of a value that must exist.
    pub(super) fn absolute(&self, index: i32) -> i32 {
        let top = self.top();
        let index = if index < 0 { top + 1 + index } else { index };
        assert!((1..=top).contains(&index), "no such Lua value");
        index
    }

    /// The positive index of a value that must be a table.
    pub(super) fn table(&self, index: i32) -> i32 {
        let index = self.absolute(index);
        // SAFETY: The index is valid.
        assert!(unsafe { sys::lua_type(self.lua, index) } == sys::LUA_TTABLE, "not a Lua table");
        index
    }

    pub(super) fn has_value(&self, index: i32) -> bool {
        index != 0 && index.abs() <= self.top()
    }

    #[inline]
    pub(crate) fn value(&self, index: i32) -> Value<'_> {
        if !self.has_value(index) {
            return Value::Nil;
        }
        // SAFETY: The index is checked.
        unsafe { self.value_at(index) }
    }

    /// All values, from the bottom up.
    pub(crate) fn values(&self) -> impl ExactSizeIterator<Item = Value<'_>> {
        // SAFETY: The indices are those of the stack, which cannot shrink while it is borrowed.
        (1..self.top() + 1).map(|index| unsafe { self.value_at(index) })
    }

    /// # Safety
    /// The stack has a value at `index`.
    #[inline]
    pub(super) unsafe fn value_at(&self, index: i32) -> Value<'_> {
        // SAFETY: The index is valid. A string does not move, and stays on the stack while `self`
        // is borrowed.
        unsafe {
            match sys::lua_type(self.lua, index) {
                sys::LUA_TNIL => Value::Nil,
                sys::LUA_TBOOLEAN => Value::Boolean(sys::lua_toboolean(self.lua, index) != 0),
                sys::LUA_TNUMBER => Value::Number(sys::lua_tonumber(self.lua, index)),
                sys::LUA_TSTRING => {
                    let mut len = 0;
                    let bytes = sys::lua_tolstring(self.lua, index, &mut len);
                    Value::String(std::slice::from_raw_parts(bytes.cast(), len))
                }
                sys::LUA_TTABLE => Value::Table,
                sys::LUA_TFUNCTION => Value::Function,
                sys::LUA_TTHREAD => Value::Thread,
                _ => Value::Null,
            }
        }
    }

    /// A number, or a string that Lua takes for one.
    pub(crate) fn number(&self, index: i32) -> Option<f64> {
        match self.value(index) {
            Value::Number(number) => Some(number),
            // SAFETY: The index is valid, and the conversion leaves the value as it is.
            Value::String(_) => unsafe {
                (sys::lua_isnumber(self.lua, index) != 0)
                    .then(|| sys::lua_tonumber(self.lua, index))
            },
            _ => None,
        }
    }

    /// If the value is a number, replaces it with the string that Lua makes of it.
    pub(crate) fn coerce_to_string(&mut self, index: i32) {
        if !self.has_value(index) {
            return;
        }
        // SAFETY: The index is checked, and the conversion only allocates.
        unsafe {
            if sys::lua_type(self.lua, index) == sys::LUA_TNUMBER {
                sys::lua_tolstring(self.lua, index, ptr::null_mut());
            }
        }
    }

    /// The length of a table, as Lua's `#` gives it.
    pub(crate) fn len(&self, table: i32) -> usize {
        // SAFETY: The table is checked.
        unsafe { sys::lua_objlen(self.lua, self.table(table)) }
    }

    pub(crate) fn push_nil(&self) {
        self.reserve(1);
        // SAFETY: There is room.
        unsafe { sys::lua_pushnil(self.lua) };
    }

    pub(crate) fn push_null(&self) {
        self.reserve(1);
        // SAFETY: There is room.
        unsafe { sys::lua_pushlightuserdata(self.lua, ptr::null_mut()) };
    }

    pub(crate) fn push_boolean(&self, boolean: bool) {
        self.reserve(1);
        // SAFETY: There is room.
        unsafe { sys::lua_pushboolean(self.lua, boolean.into()) };
    }

    pub(crate) fn push_number(&self, number: f64) {
        self.reserve(1);
        // SAFETY: There is room.
        unsafe { sys::lua_pushnumber(self.lua, number) };
    }

    pub(crate) fn push_bytes(&self, bytes: &[u8]) {
        self.reserve(1);
        // SAFETY: There is room, and Lua copies the bytes.
        unsafe { sys::lua_pushlstring(self.lua, bytes.as_ptr().cast(), bytes.len()) };
    }

    /// Pushes an empty table that expects so many elements.
    pub(crate) fn push_table(&self, elements: usize) {
        self.reserve(1);
        // SAFETY: There is room, and the size is far from Lua's limit.
        unsafe { sys::lua_createtable(self.lua, elements.min(1024) as i32, 0) };
    }

    pub(crate) fn push_copy(&self, index: i32) {
        self.reserve(1);
        // SAFETY: There is room, and the index is checked.
        unsafe { sys::lua_pushvalue(self.lua, self.absolute(index)) };
    }

    pub(crate) fn push_globals(&self) {
        self.reserve(1);
        // SAFETY: There is room.
        unsafe { sys::lua_pushvalue(self.lua, sys::LUA_GLOBALSINDEX) };
    }

    /// Pops a table, which becomes the environment of the code that is compiled from now on.
    pub(crate) fn set_globals(&mut self) {
        self.table(-1);
        // SAFETY: The top is a table.
        unsafe { sys::lua_replace(self.lua, sys::LUA_GLOBALSINDEX) };
    }

    /// Pushes the metatable of a value, if it has one.
    pub(crate) fn push_metatable(&self, index: i32) -> bool {
        self.reserve(1);
        // SAFETY: There is room, and the index is checked.
        unsafe { sys::lua_getmetatable(self.lua, self.absolute(index)) != 0 }
    }

    pub(crate) fn push_kept(&self, reference: Reference) {
        self.reserve(1);
        // SAFETY: There is room, and the registry is a table.
        unsafe { sys::lua_rawgeti(self.lua, sys::LUA_REGISTRYINDEX, reference.0.into()) };
    }

    /// Pops a value and keeps it.
    pub(crate) fn keep(&mut self) -> Reference {
        self.absolute(-1);
        self.reserve(1);
        // SAFETY: There is a value, and room for the one that `luaL_ref` uses.
        Reference(unsafe { sys::luaL_ref(self.lua, sys::LUA_REGISTRYINDEX) })
    }

    /// Removes the values above an index.
    pub(crate) fn truncate(&mut self, top: i32) {
        // SAFETY: The stack does not grow.
        unsafe { sys::lua_settop(self.lua, top.clamp(0, self.top())) };
    }

    pub(crate) fn pop(&mut self) {
        self.truncate(self.top() - 1);
    }

    /// Pops a value and puts it at an index.
    pub(crate) fn replace(&mut self, index: i32) {
        // SAFETY: The index is checked, so there is a value.
        unsafe { sys::lua_replace(self.lua, self.absolute(index)) };
    }

    /// Replaces the key on top with its value in a table.
    pub(crate) fn get(&mut self, table: i32) -> Value<'_> {
        // SAFETY: The table is checked, so there is a value on top.
        unsafe { sys::lua_rawget(self.lua, self.table(table)) };
        self.value(-1)
    }

    /// Pushes a field of a table.
    pub(crate) fn field(&mut self, table: i32, name: &str) -> Value<'_> {
        let table = self.absolute(table);
        self.push_bytes(name.as_bytes());
        self.get(table)
    }

    /// Pushes an element of a table.
    pub(crate) fn element(&mut self, table: i32, position: usize) -> Value<'_> {
        let table = self.absolute(table);
        self.push_number(position as f64);
        self.get(table)
    }

    /// Pops a value and a key, and stores them in the table below them.
    pub(crate) fn set(&mut self) -> Result<(), &'static str> {
        match self.value(-2) {
            Value::Nil => return Err("table index is nil"),
            Value::Number(key) if key.is_nan() => return Err("table index is NaN"),
            // SAFETY: The table and the key are checked.
            _ => unsafe { sys::lua_rawset(self.lua, self.table(-3)) },
        }
        Ok(())
    }

    /// Pops a value, and stores it in the table below it.
    pub(crate) fn set_field(&mut self, name: &str) {
        let table = self.table(-2);
        self.push_bytes(name.as_bytes());
        // SAFETY: The table is checked, and a value and a string lie above it.
        unsafe {
            sys::lua_insert(self.lua, -2);
            sys::lua_rawset(self.lua, table);
        }
    }

    /// Pops a value, and stores it in the table below it.
    pub(crate) fn set_element(&mut self, position: usize) {
        // SAFETY: The table is checked, and a value lies above it.
        unsafe { sys::lua_rawseti(self.lua, self.table(-2), (position as i32).into()) };
    }

    /// Calls `visit` for each entry of a table, with the indices of its key and its value. `visit`
    /// must not change the table, or the stack up to the key.
    pub(crate) fn for_each<E>(
        &mut self,
        table: i32,
        mut visit: impl FnMut(&mut Self, i32, i32) -> Result<(), E>,
    ) -> Result<(), E> {
        let table = self.absolute(table);
        let key = self.top() + 1;
        self.reserve(2);
        self.push_nil();
        // SAFETY: There is room, the table is checked, and the top is nil or the previous key.
        while unsafe { sys::lua_next(self.lua, self.table(table)) } != 0 {
            visit(self, key, key + 1).inspect_err(|_| self.truncate(key - 1))?;
            self.truncate(self.absolute(key));
        }
        Ok(())
    }
}

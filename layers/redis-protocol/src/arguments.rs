//! [`Arguments`]: the positions of a request's arguments, and the state of the parser.

/// The position of an argument, relative to the start of its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) start: u32,
    pub(crate) len: u32,
}

/// The parser's state between calls, and the result of the last complete request.
///
/// It is reused for all requests, so a request that fits its vector costs no allocation. Positions
/// are relative to the first byte of the request, so the buffer may move between calls.
#[derive(Debug, Default)]
pub struct Arguments {
    pub(crate) places: Vec<Place>,
    /// The unescaped text of inline arguments. If `is_inline`, `places` refers to it.
    pub(crate) unescaped: Vec<u8>,
    pub(crate) is_inline: bool,
    /// Announced arguments that are not parsed yet; `None` between requests.
    pub(crate) missing: Option<u32>,
    /// The bytes of an unfinished request that are parsed already.
    pub(crate) position: usize,
    /// The length of the argument that is incomplete.
    pub(crate) bulk_len: Option<u32>,
}

impl Arguments {
    /// No request yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Forgets the last request, finished or not.
    pub fn reset(&mut self) {
        self.places.clear();
        self.unescaped.clear();
        self.is_inline = false;
        self.missing = None;
        self.position = 0;
        self.bulk_len = None;
    }

    /// Whether a request is incomplete, so that this state must be kept for the rest of it.
    pub fn is_unfinished(&self) -> bool {
        self.missing.is_some()
    }

    /// The memory of the arguments that are parsed so far.
    pub fn memory_bytes(&self) -> usize {
        size_of_val(&self.places[..])
    }

    /// Frees memory beyond room for `places` arguments.
    pub fn shrink_to(&mut self, places: usize) {
        self.places.shrink_to(places);
        self.unescaped.shrink_to(places);
    }

    /// The last complete request; `input` begins with its first byte.
    #[inline]
    pub fn command<'a>(&'a self, input: &'a [u8]) -> Command<'a> {
        let bytes = if self.is_inline { &self.unescaped } else { input };
        Command { bytes, places: &self.places }
    }

    /// The start and length of argument `index` of the last complete request. `None` if it is not
    /// in the input.
    #[inline]
    pub fn place(&self, index: usize) -> Option<(usize, usize)> {
        if self.is_inline {
            return None;
        }
        self.places.get(index).map(|place| (place.start as usize, place.len as usize))
    }

    /// Adds the `len` bytes at `start` of the input as an argument. So one request can be made of
    /// the arguments of several. Returns false if they lie beyond 4 GiB.
    #[inline]
    pub fn push_place(&mut self, start: usize, len: usize) -> bool {
        let fits = u32::try_from(start + len).is_ok();
        if fits {
            self.places.push(Place { start: start as u32, len: len as u32 });
        }
        fits
    }
}

/// A request: its arguments, borrowed from the input.
#[derive(Debug, Clone, Copy)]
pub struct Command<'a> {
    bytes: &'a [u8],
    places: &'a [Place],
}

impl<'a> Command<'a> {
    #[inline]
    pub(crate) fn of(bytes: &'a [u8], places: &'a [Place]) -> Self {
        Self { bytes, places }
    }

    /// The number of arguments, the command's name included.
    #[inline]
    pub fn len(&self) -> usize {
        self.places.len()
    }

    /// Whether there are none, not even a name.
    pub fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// The bytes up to the end of the last argument, with a line end. That is the length of a request
    /// that was parsed by itself.
    #[inline]
    pub fn extent(&self) -> usize {
        self.places.last().map_or(0, |last| last.start as usize + last.len as usize + 2)
    }

    /// Argument `index`, if there is one.
    #[inline]
    pub fn get(&self, index: usize) -> Option<&'a [u8]> {
        let place = self.places.get(index)?;
        let start = place.start as usize;
        self.bytes.get(start..start + place.len as usize)
    }

    #[inline(always)]
    pub(crate) fn len_of(&self, index: usize) -> Option<usize> {
        self.places.get(index).map(|place| place.len as usize)
    }

    /// Argument `index`.
    ///
    /// # Panics
    /// If there are fewer arguments. Only callers that checked the arity may use it.
    #[inline]
    #[track_caller]
    pub fn at(&self, index: usize) -> &'a [u8] {
        match self.get(index) {
            Some(argument) => argument,
            None => panic!("argument {index} of {}: the arity was not checked", self.len()),
        }
    }

    /// The arguments from `first` on.
    pub fn from(&self, first: usize) -> impl ExactSizeIterator<Item = &'a [u8]> + use<'a> {
        let command = *self;
        (first.min(self.len())..self.len()).map(move |index| command.at(index))
    }

    /// The arguments from `first` on, as a request of their own.
    pub fn tail(&self, first: usize) -> Self {
        Self { bytes: self.bytes, places: self.places.get(first..).unwrap_or_default() }
    }

    /// A copy that outlives the input.
    pub fn to_owned(&self) -> OwnedCommand {
        let mut bytes = Vec::with_capacity(self.places.iter().map(|it| it.len as usize).sum());
        let mut places = Vec::with_capacity(self.len());
        for argument in self.from(0) {
            // This fits, since a request is limited to less than 4 GiB.
            places.push(Place { start: bytes.len() as u32, len: argument.len() as u32 });
            bytes.extend_from_slice(argument);
        }
        OwnedCommand { bytes: bytes.into(), places: places.into() }
    }
}

/// A copy of a request.
#[derive(Debug, Clone)]
pub struct OwnedCommand {
    bytes: Box<[u8]>,
    places: Box<[Place]>,
}

impl OwnedCommand {
    /// A request of these arguments, which must have less than 4 GiB together.
    pub fn from_arguments<'a>(arguments: impl IntoIterator<Item = &'a [u8]>) -> Self {
        let mut bytes = Vec::<u8>::new();
        let mut places = Vec::new();
        for argument in arguments {
            places.push(Place { start: bytes.len() as u32, len: argument.len() as u32 });
            bytes.extend_from_slice(argument);
        }
        Self { bytes: bytes.into(), places: places.into() }
    }

    /// The request.
    pub fn as_command(&self) -> Command<'_> {
        Command { bytes: &self.bytes, places: &self.places }
    }

    /// The memory it takes.
    pub fn bytes(&self) -> usize {
        self.bytes.len() + std::mem::size_of_val::<[Place]>(&self.places)
    }
}

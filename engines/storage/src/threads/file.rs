//! [`OnPool`]: runs the operations of a file on the pool.

use std::sync::Arc;

use ferrokit_engine::{Op, Result};

use super::pool::Pool;
use crate::posix::{Backend, Cached, Descriptor};

pub(super) struct OnPool(pub(super) Arc<Pool>);

impl Backend for OnPool {
    fn run<T: Send + 'static>(
        &self,
        descriptor: &Arc<Descriptor>,
        work: impl FnOnce(&Descriptor) -> Result<T> + Send + 'static,
    ) -> Op<'static, T> {
        let descriptor = Arc::clone(descriptor);
        self.0.run(move || work(&descriptor))
    }

    fn read(&self, descriptor: &Arc<Descriptor>, offset: u64, len: usize) -> Op<'static, Vec<u8>> {
        match descriptor.read_cached(offset, len) {
            Err(error) => Op::err(error),
            Ok(Cached::Hit(buffer)) => Op::ok(buffer),
            Ok(Cached::Miss { mut buffer, filled }) => self.run(descriptor, move |descriptor| {
                descriptor.read_rest(offset, &mut buffer, filled)?;
                Ok(buffer)
            }),
        }
    }

    fn write(
        &self,
        descriptor: &Arc<Descriptor>,
        offset: u64,
        data: Vec<u8>,
    ) -> Op<'static, Vec<u8>> {
        self.run(descriptor, move |descriptor| {
            descriptor.write_all(offset, &data)?;
            Ok(data)
        })
    }

    fn sync_data(&self, descriptor: &Arc<Descriptor>) -> Op<'static, ()> {
        self.run(descriptor, Descriptor::sync_data)
    }

    fn sync_all(&self, descriptor: &Arc<Descriptor>) -> Op<'static, ()> {
        self.run(descriptor, Descriptor::sync_all)
    }
}

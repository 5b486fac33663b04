//! Steps after a matrix product, in one pass that the compiler can vectorize. candle's own take a
//! copy each, and call `erf` for every number.

use std::f32::consts::FRAC_1_SQRT_2;

use candle_core::{CpuStorage, InplaceOp2, Layout, Result, bail};

/// Adds a vector to each row of a matrix, and applies an activation to the sums.
pub(super) struct AddBias<A>(pub(super) A);

impl<A: Fn(f32) -> f32> InplaceOp2 for AddBias<A> {
    fn name(&self) -> &'static str {
        "add-bias"
    }

    fn cpu_fwd(
        &self,
        rows: &mut CpuStorage,
        rows_layout: &Layout,
        bias: &CpuStorage,
        bias_layout: &Layout,
    ) -> Result<()> {
        let offsets = rows_layout.contiguous_offsets().zip(bias_layout.contiguous_offsets());
        let (CpuStorage::F32(rows), CpuStorage::F32(bias), Some((in_rows, in_bias))) =
            (rows, bias, offsets)
        else {
            bail!("a bias needs contiguous numbers of single precision")
        };
        let bias = &bias[in_bias.0..in_bias.1];
        for row in rows[in_rows.0..in_rows.1].chunks_exact_mut(bias.len()) {
            row.iter_mut().zip(bias).for_each(|(number, bias)| *number = self.0(*number + bias));
        }
        Ok(())
    }
}

#[inline]
pub(super) fn gelu(x: f32) -> f32 {
    0.5 * (x + x.abs() * erf_of_positive(x.abs() * FRAC_1_SQRT_2))
}

/// Formula 7.1.28 of Abramowitz and Stegun, which needs no exponential.
#[inline]
fn erf_of_positive(x: f32) -> f32 {
    const FACTORS: [f32; 7] =
        [4.30638e-5, 2.765_672e-4, 1.520_143e-4, 9.270_527e-3, 4.228_201e-2, 7.052_308e-2, 1.0];
    let polynomial = FACTORS.into_iter().reduce(|sum, factor| sum * x + factor).unwrap_or(1.0);
    let sixteenth_power = (0..4).fold(polynomial, |power, _| power * power);
    1.0 - sixteenth_power.recip()
}

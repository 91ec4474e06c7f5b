//! The tail of the standard normal distribution, without the floating-point functions of `std`.

use core::f64::consts::{FRAC_1_SQRT_2, FRAC_2_SQRT_PI, LN_2, LOG10_E};

/// The density at the mean, 1 / √(2π).
const PEAK: f64 = FRAC_2_SQRT_PI * FRAC_1_SQRT_2 / 2.0;

/// The number of terms with which each expansion below has converged in its range.
const TERMS: u32 = 60;

/// Returns -log10 of the probability that a standard normal variable exceeds `z`. The absolute
/// error is below 1e-6.
pub(super) fn phi(z: f64) -> f64 {
    if z < -5.0 {
        0.0
    } else if z < 3.0 {
        -LOG10_E * ln(0.5 - integral(z))
    } else {
        // The probability underflows from z = 39 on, so it is never formed.
        LOG10_E * (z * z / 2.0 - ln(PEAK * mills_ratio(z)))
    }
}

/// Returns the `z` between 0 and 100 whose phi is `target`, by bisection.
pub(super) fn z_of(target: f64) -> f64 {
    let mut range = 0.0_f64..100.0;
    for _ in 0..f64::MANTISSA_DIGITS {
        let middle = range.start.midpoint(range.end);
        if phi(middle) < target {
            range.start = middle;
        } else {
            range.end = middle;
        }
    }
    range.end
}

/// Integrates the Taylor series of the density from 0 to `z`.
fn integral(z: f64) -> f64 {
    let mut sum = 0.0;
    let mut power = z;
    for n in (0..TERMS).map(f64::from) {
        sum += power / (2.0 * n + 1.0);
        power *= -z * z / (2.0 * (n + 1.0));
    }
    PEAK * sum
}

/// Returns the tail divided by the density, by Laplace's continued fraction.
fn mills_ratio(z: f64) -> f64 {
    let fraction = |inner, n| z + f64::from(n) / inner;
    1.0 / (1..TERMS).rev().fold(z, fraction)
}

/// Returns the natural logarithm of `x`, which must be in (0, 1].
fn ln(mut x: f64) -> f64 {
    assert!(x > 0.0, "a tail of the normal distribution is positive");
    let mut sum = 0.0;
    while x < 0.5 {
        x *= 2.0;
        sum -= LN_2;
    }
    // ln x = 2 artanh(y), and |y| is at most 1/3.
    let y = (x - 1.0) / (x + 1.0);
    let mut power = y;
    for n in (0..TERMS).map(f64::from) {
        sum += 2.0 * power / (2.0 * n + 1.0);
        power *= y * y;
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pairs of z and `-log10(erfc(z / sqrt(2)) / 2)`, computed by mpmath with 30 digits.
    const TABLE: &[(f64, f64)] = &[
        (-9.0, 0.00000000),
        (-5.0, 0.00000012),
        (-4.0, 0.00001375),
        (-1.0, 0.07502601),
        (0.25, 0.39653769),
        (1.0, 0.79954554),
        (2.999, 2.86827341),
        (3.0, 2.86969904),
        (5.0, 6.54264567),
        (10.0, 23.11805341),
        (40.0, 349.43700646),
        (67.0, 976.99922606),
    ];

    #[test]
    fn phi_agrees_with_the_error_function() {
        for &(z, expected) in TABLE {
            assert!((phi(z) - expected).abs() < 1e-6, "{z}: {}", phi(z));
        }
    }

    #[test]
    fn z_is_the_inverse_of_phi() {
        for &(z, phi) in TABLE.iter().filter(|(z, _)| *z > 0.0) {
            assert!((z_of(phi) - z).abs() < 1e-6, "{phi}: {}", z_of(phi));
        }
    }
}

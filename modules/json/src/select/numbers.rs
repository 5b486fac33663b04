//! The arithmetic of paths. `None` stands for a result that is no finite number.

use std::cmp::Ordering;

use crate::path::{Function, Operator};
use crate::value::Number;

/// Two integers give an integer if it fits, except in a division.
pub(super) fn calculate(left: Number, operator: Operator, right: Number) -> Option<Number> {
    if let (Number::Integer(left), Number::Integer(right)) = (left, right) {
        let exact = match operator {
            Operator::Add => left.checked_add(right),
            Operator::Subtract => left.checked_sub(right),
            Operator::Multiply => left.checked_mul(right),
            Operator::Remainder => left.checked_rem(right),
            Operator::Divide => None,
        };
        if let Some(exact) = exact {
            return Some(Number::Integer(exact));
        }
    }
    let left = left.as_f64();
    let right = right.as_f64();
    float(match operator {
        Operator::Add => left + right,
        Operator::Subtract => left - right,
        Operator::Multiply => left * right,
        Operator::Divide => left / right,
        Operator::Remainder => left % right,
    })
}

/// The functions of one number. They keep its type.
pub(super) fn map(function: Function, number: Number) -> Option<Number> {
    match (function, number) {
        (Function::Plus, _) => Some(number),
        (Function::Minus, _) => calculate(Number::Integer(0), Operator::Subtract, number),
        (Function::Abs, Number::Float(it)) => float(it.abs()),
        (Function::Ceiling, Number::Float(it)) => float(it.ceil()),
        (Function::Floor, Number::Float(it)) => float(it.floor()),
        (Function::Abs, Number::Integer(it)) => it.checked_abs().map(Number::Integer),
        (Function::Ceiling | Function::Floor, Number::Integer(_)) => Some(number),
        _ => None,
    }
}

/// The functions of one or more numbers.
pub(super) fn aggregate(function: Function, numbers: &[Number]) -> Option<Number> {
    let (first, rest) = numbers.split_first()?;
    let order = |left: &Number, right: &Number| left.compare(*right).unwrap_or(Ordering::Equal);
    let mean_of = |term: &dyn Fn(f64) -> f64| {
        numbers.iter().map(|it| term(it.as_f64())).sum::<f64>() / numbers.len() as f64
    };
    match function {
        Function::Min => numbers.iter().copied().min_by(order),
        Function::Max => numbers.iter().copied().max_by(order),
        Function::Sum => rest.iter().try_fold(*first, |sum, it| calculate(sum, Operator::Add, *it)),
        Function::Average => float(mean_of(&|it| it)),
        Function::Deviation => {
            let mean = mean_of(&|it| it);
            float(mean_of(&|it| (it - mean).powi(2)).sqrt())
        }
        _ => None,
    }
}

fn float(number: f64) -> Option<Number> {
    number.is_finite().then_some(Number::Float(number))
}

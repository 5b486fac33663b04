//! Arrays that move from memory to a file beyond a budget.

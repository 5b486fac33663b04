//! Queries, the order of their clauses, and the variables that these bind.

use super::patterns::Creator;
use super::projections::item_of;
use super::types::{ENTITIES, LIST, Type, WITH_PROPERTIES};
use super::{Checker, Columns, Place, semantic};
use crate::Result;
use crate::syntax::tree::{Call, Change, Clause, Expression, Name, Projection, Query};

impl Checker<'_> {
    pub(super) fn query(&mut self, query: &mut Query, place: Place) -> Result<Columns> {
        let mut united: Option<Columns> = None;
        for branch in &mut query.branches {
            let columns = self.branch(branch, place)?;
            match &mut united {
                Some(earlier) => unite(earlier, &columns)?,
                None => united = Some(columns),
            }
        }
        Ok(united.unwrap_or_default())
    }

    fn branch(&mut self, clauses: &mut Vec<Clause>, place: Place) -> Result<Columns> {
        if place == Place::Top {
            return_last_call(clauses);
        }
        let hidden = self.scope.hidden;
        let outer_frames = self.scope.depth();
        let outer = self.enter();
        let mut columns = Columns::new();
        for (index, clause) in clauses.iter_mut().enumerate() {
            let imports = index == 0 && matches!(clause, Clause::With { .. });
            if place == Place::Call && !imports {
                self.scope.hidden = outer_frames;
            }
            match clause {
                Clause::Return(projection) => columns = self.return_clause(projection)?,
                _ => self.clause(clause)?,
            }
        }
        self.leave(outer);
        self.scope.hidden = hidden;
        match clauses.last() {
            Some(last) if place != Place::Exists => check_last(last).map(|()| columns),
            _ => Ok(columns),
        }
    }

    fn clause(&mut self, clause: &mut Clause) -> Result<()> {
        self.writing_clauses += usize::from(is_update(clause));
        match clause {
            Clause::Match { patterns, filter, .. } => {
                self.matched(patterns)?;
                self.filter(filter.as_mut())
            }
            Clause::Unwind { list, variable } => {
                let element = self.expression(list)?.element();
                self.scope.declare(variable, element)
            }
            Clause::With { projection, filter } => self.with(projection, filter.as_mut()),
            Clause::Return(projection) => self.return_clause(projection).map(drop),
            Clause::Create(patterns) => {
                patterns.iter_mut().try_for_each(|it| self.created(it, Creator::Create))
            }
            Clause::Merge { pattern, on_create, on_match } => {
                self.created(pattern, Creator::Merge)?;
                on_create.iter_mut().chain(on_match).try_for_each(|it| self.change(it))
            }
            Clause::Change(changes) => changes.iter_mut().try_for_each(|it| self.change(it)),
            Clause::Delete { targets, .. } => {
                targets.iter_mut().try_for_each(|it| self.deleted(it))
            }
            Clause::Foreach { variable, list, body } => self.foreach(variable, list, body),
            Clause::Subquery(query) => self.subquery(query),
            Clause::Call(call) => self.call(call),
        }
    }

    fn change(&mut self, change: &mut Change) -> Result<()> {
        match change {
            Change::Property { target, value, .. } => {
                self.typed(target, ENTITIES)?;
                self.expression(value).map(drop)
            }
            Change::Properties { variable, value, .. } => {
                self.mention(variable, None)?.require(ENTITIES)?;
                self.typed(value, WITH_PROPERTIES)
            }
            Change::AddLabels { variable, .. } | Change::RemoveLabels { variable, .. } => {
                self.mention(variable, None)?.require(&[Type::Node])
            }
        }
    }

    fn deleted(&mut self, target: &mut Expression) -> Result<()> {
        let allowed = self.expression(target)?.require(&[Type::Node, Type::Edge, Type::Path, LIST]);
        allowed.map_err(|_| semantic("DELETE can only be called on nodes, paths and relationships"))
    }

    fn foreach(
        &mut self,
        variable: &Name,
        list: &mut Expression,
        body: &mut [Clause],
    ) -> Result<()> {
        if !body.iter().all(is_update) {
            return Err(semantic("Error: Only updating clauses may reside in FOREACH"));
        }
        let outer = self.enter_iteration(variable, list)?;
        for clause in body {
            self.clause(clause)?;
        }
        self.leave(outer);
        Ok(())
    }

    fn subquery(&mut self, query: &mut Query) -> Result<()> {
        for (name, known) in self.query(query, Place::Call)? {
            if self.scope.has(&name) {
                return Err(semantic(format!("Variable `{name}` already declared in outer scope")));
            }
            self.scope.bind(&name, known);
        }
        Ok(())
    }

    fn call(&mut self, call: &mut Call) -> Result<()> {
        let name = call.procedure.name;
        let allowed = &call.procedure.arguments;
        let given = call.arguments.len();
        if !allowed.contains(&given) {
            let nearest = given.clamp(*allowed.start(), *allowed.end());
            return Err(semantic(format!(
                "Procedure `{name}` requires {nearest} arguments, got {given}"
            )));
        }
        self.writing_clauses += usize::from(call.procedure.writes);
        for argument in &mut call.arguments {
            self.expression(argument)?;
        }
        for (_, variable) in &call.yields {
            self.scope.declare(variable, Type::Any)?;
        }
        self.filter(call.filter.as_mut())
    }
}

fn is_update(clause: &Clause) -> bool {
    use Clause::{Change, Create, Delete, Foreach, Merge};
    matches!(clause, Create(_) | Merge { .. } | Change(_) | Delete { .. } | Foreach { .. })
}

fn unite(earlier: &mut Columns, columns: &Columns) -> Result<()> {
    if !earlier.iter().map(|it| &it.0).eq(columns.iter().map(|it| &it.0)) {
        return Err(semantic("All sub queries in a UNION must have the same column names."));
    }
    for ((_, known), (_, other)) in earlier.iter_mut().zip(columns) {
        *known = known.or(*other);
    }
    Ok(())
}

/// A query that ends with a CALL returns what that yields.
fn return_last_call(clauses: &mut Vec<Clause>) {
    let Some(Clause::Call(call)) = clauses.last() else { return };
    if call.yields.is_empty() {
        return;
    }
    let items = call.yields.iter().map(|(_, variable)| item_of(variable.clone())).collect();
    clauses.push(Clause::Return(Projection { items, ..Projection::default() }));
}

fn check_last(clause: &Clause) -> Result<()> {
    let returns = |branch: &Vec<Clause>| matches!(branch.last(), Some(Clause::Return(_)));
    let name = match clause {
        Clause::Match { .. } => "MATCH",
        Clause::Unwind { .. } => "UNWIND",
        Clause::With { .. } => "WITH",
        Clause::Subquery(query) if query.branches.iter().any(returns) => "a returning subquery",
        _ => return Ok(()),
    };
    let allowed = "a RETURN clause, an update clause, a procedure call or a non-returning subquery";
    Err(semantic(format!("Query cannot conclude with {name} (must be {allowed})")))
}

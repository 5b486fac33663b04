//! Random commands against the model, with crashes. `FERROKIT_SEED` repeats a run, and
//! `FERROKIT_SOAK` makes it longer.

use ferrokit_json::{self as json, Arithmetic, Condition, Path, Value};
use ferrokit_module::{Db, Result};
use ferrokit_storage::sim::{CrashMode, SimMachine};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::model::{Place, Segment, Tree};
use crate::{Case, KEY};

/// A larger document begins anew.
const DOCUMENT_BYTES_MAX: usize = 150_000;

#[derive(Debug)]
enum Action {
    Set(Tree),
    Merge(Tree),
    Delete,
    Clear,
    Add(i64),
    Toggle,
    AppendText(String),
    Insert(i64, Vec<Tree>),
    Pop(i64),
    Trim(usize, usize),
}

struct Dice(SmallRng);

impl Dice {
    fn below(&mut self, bound: usize) -> usize {
        self.0.random_range(0..bound.max(1))
    }

    /// Mostly small, and sometimes around or beyond the sizes at which the stored form changes.
    fn size(&mut self, large: usize) -> usize {
        let bound = [4, 4, 4, large / 8, large][self.below(5)];
        self.below(bound)
    }

    fn text(&mut self, large: usize) -> String {
        let letter = ["a", "b", "é"][self.below(3)];
        letter.repeat(self.size(large))
    }

    /// Returns a value of up to about so many bytes.
    fn tree(&mut self, bytes: usize) -> Tree {
        match self.below(if bytes < 20 { 4 } else { 10 }) {
            0 => [Tree::Null, Tree::Bool(true)][self.below(2)].clone(),
            1 | 2 => Tree::Integer(self.0.random::<i64>() >> (8 + self.below(56))),
            3 | 4 => Tree::Text(self.text(bytes / 4)),
            5..=7 => {
                let count = self.size(bytes / 12);
                Tree::Array((0..count).map(|_| self.tree(bytes / (count + 1))).collect())
            }
            _ => {
                let count = self.size(bytes / 40);
                let member = |number| (format!("m{number}"), self.tree(bytes / (count + 1)));
                Tree::Object((0..count).map(member).collect())
            }
        }
    }

    /// Returns a path that mostly selects something, and a value that it may select.
    fn path<'t>(&mut self, mut tree: &'t Tree) -> (Vec<Segment>, &'t Tree) {
        let mut path = Vec::new();
        while self.below(4) > 0 || path.is_empty() {
            let children = tree.children();
            let position = self.below(children.len());
            let Some(child) = children.get(position) else { break };
            path.push(match (tree, self.below(16)) {
                (_, 0) => Segment::Wildcard,
                (_, 1) => Segment::Above(0),
                (Tree::Object(members), 2) => Segment::Descent(members[position].0.clone()),
                (Tree::Object(members), _) => Segment::Name(members[position].0.clone()),
                (_, 2 | 3) => Segment::Slice(position, position + self.size(300)),
                (_, 4..=7) => Segment::Index(position as i64 - children.len() as i64),
                _ => Segment::Index(position as i64),
            });
            tree = child;
        }
        (path, tree)
    }

    fn action(&mut self, target: &Tree, bytes: usize) -> Action {
        match (target, self.below(10)) {
            (_, 0) => Action::Delete,
            (Tree::Array(elements), 1..=4) => {
                let count = 1 + self.size(bytes / 100);
                let values = (0..count).map(|_| self.tree(bytes / count)).collect();
                Action::Insert(self.below(elements.len() + 1) as i64, values)
            }
            (Tree::Array(elements), 5 | 6) => Action::Pop(self.below(elements.len()) as i64),
            (Tree::Array(elements), 7) => {
                let first = self.size(elements.len());
                Action::Trim(first, elements.len() - self.size(elements.len()).min(elements.len()))
            }
            (Tree::Object(_), 1..=5) => Action::Merge(self.tree(bytes)),
            (Tree::Text(_), 1..=5) => Action::AppendText(self.text(bytes / 4)),
            (Tree::Integer(_), 1 | 2) => Action::Add(self.below(1000) as i64),
            (Tree::Bool(_), 1 | 2) => Action::Toggle,
            (_, 8) => Action::Clear,
            _ => Action::Set(self.tree(bytes)),
        }
    }
}

/// Returns a command that succeeds, with the places that its path selects.
fn next_command(dice: &mut Dice, model: &mut Tree) -> (Path, Vec<Place>, Action) {
    let (mut segments, target) = dice.path(model);
    let mut places = model.select(&segments);
    let mut action = dice.action(target, 40_000 / places.len().max(1));
    if let (Action::Set(_), Tree::Object(members), true) = (&action, target, places.len() == 1)
        && segments.iter().all(|it| matches!(it, Segment::Name(_) | Segment::Index(_)))
    {
        let name = format!("new{}", dice.0.random::<u64>());
        segments.push(Segment::Name(name.clone()));
        let position = members.len();
        if let Tree::Object(members) = model.at(&places[0]) {
            members.push((name, Tree::Null));
        }
        places[0].push(position);
    }
    match &mut action {
        Action::Insert(index, _) if places.len() > 1 => *index = 0,
        Action::Set(_) | Action::Merge(_) if places.is_empty() => action = Action::Delete,
        Action::Merge(Tree::Null) | Action::Delete if segments.is_empty() => action = Action::Clear,
        Action::Merge(Tree::Null) => action = Action::Delete,
        _ => {}
    }
    if let (Action::Insert(index, _), [place]) = (&mut action, &places[..]) {
        *index = (*index).min(model.at(place).children().len() as i64);
    }
    let text: String = segments.iter().map(Segment::to_string).collect();
    (Path::parse(format!("${text}")).unwrap(), places, action)
}

fn apply_to_model(model: &mut Tree, mut places: Vec<Place>, action: &Action) {
    places.sort();
    if matches!(action, Action::Set(_) | Action::Delete | Action::Clear) {
        places.dedup_by(|later, kept| later.starts_with(kept));
    }
    for place in places.iter().rev() {
        match (action, model.at(place)) {
            (Action::Delete, _) => model.remove(place),
            (Action::Set(value), tree) => *tree = value.clone(),
            (Action::Merge(patch), tree) => tree.merge(patch),
            (Action::Clear, Tree::Array(elements)) => elements.clear(),
            (Action::Clear, Tree::Object(members)) => members.clear(),
            (Action::Clear, Tree::Integer(number)) => *number = 0,
            (Action::Add(delta), Tree::Integer(number)) => *number += delta,
            (Action::Toggle, Tree::Bool(is_true)) => *is_true ^= true,
            (Action::AppendText(suffix), Tree::Text(text)) => text.push_str(suffix),
            (Action::Insert(index, values), Tree::Array(elements)) => {
                drop(elements.splice(*index as usize..*index as usize, values.clone()));
            }
            (Action::Pop(index), Tree::Array(elements)) if !elements.is_empty() => {
                elements.remove((*index as usize).min(elements.len() - 1));
            }
            (Action::Trim(first, last), Tree::Array(elements)) => {
                elements.truncate(last + 1);
                elements.drain(..elements.len().min(*first));
            }
            _ => {}
        }
    }
}

async fn apply(db: &mut Db<'_>, path: &Path, action: &Action) -> Result<()> {
    let value = |tree: &Tree| Value::parse(tree.to_string()).unwrap();
    match action {
        Action::Set(tree) => _ = json::set(db, KEY, path, &value(tree), Condition::Always).await?,
        Action::Merge(tree) => _ = json::merge(db, KEY, path, &value(tree)).await?,
        Action::Delete => _ = json::delete(db, KEY, path).await?,
        Action::Clear => _ = json::clear(db, KEY, path).await?,
        Action::Add(delta) => {
            _ = json::calculate(db, KEY, path, Arithmetic::Add, (*delta).into()).await?
        }
        Action::Toggle => _ = json::toggle(db, KEY, path).await?,
        Action::AppendText(suffix) => _ = json::append_text(db, KEY, path, suffix).await?,
        Action::Insert(index, trees) => {
            json::insert(db, KEY, path, *index, &Vec::from_iter(trees.iter().map(value))).await?;
        }
        Action::Pop(index) => _ = json::pop(db, KEY, path, *index).await?,
        Action::Trim(first, last) => {
            _ = json::trim(db, KEY, path, *first as i64, *last as i64).await?
        }
    }
    Ok(())
}

/// Removes all of the document piece by piece. No entry may be left then.
fn begin_anew(case: &Case, dice: &mut Dice) -> Tree {
    case.delete("$.*");
    assert_eq!(case.entries(), 0);
    let member = |number| (format!("m{number}"), dice.tree(40_000));
    let model = Tree::Object((0..6).map(member).collect());
    case.set("$", &model.to_string()).unwrap();
    model
}

fn check(url: &str, crashes: bool) {
    let seed = ferrokit_testing::seed();
    let steps = if ferrokit_testing::is_soak() { 8000 } else { 400 };
    let mut dice = Dice(SmallRng::seed_from_u64(seed));
    let mut case = Case::open(url, SimMachine::new(seed));
    case.set("$", "{}").unwrap();
    let mut model = begin_anew(&case, &mut dice);
    for step in 0..steps {
        let before = model.clone();
        let (path, places, action) = next_command(&mut dice, &mut model);
        let label = format!("step {step}, {}: {:.80}", path.text(), format!("{action:?}"));
        if model == before {
            let selected =
                Tree::Array(places.iter().map(|place| model.at(place).clone()).collect());
            assert!(case.get(path.text()).unwrap() == selected.to_string(), "before {label}");
        }
        apply_to_model(&mut model, places, &action);
        let is_doomed = crashes && dice.below(20) == 0;
        if is_doomed {
            case.machine.crash_at(case.machine.io_count() + dice.below(4) as u64);
        }
        let outcome = case.run(async |db| apply(db, &path, &action).await);
        assert!(is_doomed || outcome.is_ok(), "{label}: {outcome:?}");
        if is_doomed {
            case = Case::open(url, case.machine.crash(CrashMode::Random(seed ^ step)));
        }
        let found = case.get(".").unwrap();
        if outcome.is_err() && found == before.to_string() {
            model = before;
        }
        assert!(found == model.to_string(), "after {label}");
        let is_dull = model.children().is_empty() || !matches!(model, Tree::Object(_));
        if is_dull || found.len() > DOCUMENT_BYTES_MAX || dice.below(60) == 0 {
            if matches!(model, Tree::Text(_)) {
                case.set("$", "{}").unwrap();
            }
            model = begin_anew(&case, &mut dice);
        }
    }
}

#[test]
fn commands_agree_with_the_model_in_memory() {
    check("memory:", false);
}

#[test]
fn commands_agree_with_the_model_over_crashes_of_hybridlog() {
    check("hybridlog:data?memory=4MiB&page=256KiB", true);
}

#[test]
fn commands_agree_with_the_model_over_crashes_of_lsm() {
    check("lsm:data?memtable=256KiB", true);
}

#[test]
fn an_array_grows_to_three_levels_and_shrinks_to_none() {
    let mut dice = Dice(SmallRng::seed_from_u64(1));
    let case = Case::with("[]");
    let mut model = Tree::Array(Vec::new());
    let element = |number: usize| Tree::Text(format!("{number:0>600}"));
    let step = |model: &mut Tree, action| {
        case.run(async |db| apply(db, &Path::root(), &action).await).unwrap();
        apply_to_model(model, vec![Vec::new()], &action);
        model.children().len()
    };
    let mut len = 0;
    for round in 0..40 {
        let values = (0..dice.below(60)).map(|number| element(100 * round + number)).collect();
        len = step(&mut model, Action::Insert(dice.below(len + 1) as i64, values));
    }
    // A node has at most 200 links.
    assert!(case.entries() > 300);
    while len > 2 {
        for _ in 0..len.min(60) - 2 {
            len = step(&mut model, Action::Pop(dice.below(len) as i64));
        }
        assert!(case.get(".").unwrap() == model.to_string());
        len = step(&mut model, Action::Trim(dice.below(len / 4), len - 1 - dice.below(len / 4)));
    }
    step(&mut model, Action::Pop(0));
    assert_eq!(case.entries(), 0);
}

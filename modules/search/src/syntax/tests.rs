use super::*;

fn shape(node: &Node) -> String {
    let all = |nodes: &[Node], between| nodes.iter().map(shape).collect::<Vec<_>>().join(between);
    match node {
        Node::Term(Term::Word(word)) => word.clone(),
        Node::Term(term) => format!("{term:?}"),
        Node::And(nodes) => format!("({})", all(nodes, " & ")),
        Node::Or(nodes) => format!("({})", all(nodes, " | ")),
        Node::Not(node) => format!("-{}", shape(node)),
        Node::InFields(fields, node) => format!("{}:{}", fields.join(","), shape(node)),
        other => format!("{other:?}"),
    }
}

fn parsed(text: &str, dialect: u8) -> String {
    let parameters = [("p".to_owned(), b"5".to_vec())];
    match parse(text.as_bytes(), &parameters, dialect) {
        Ok(tree) => shape(&tree.filter),
        Err(refusal) => refusal.to_string(),
    }
}

#[test]
fn dialects_bind_differently() {
    let cases = [
        ("-a b", "-(a & b)", "(-a & b)"),
        ("@f: a b", "f:(a & b)", "(f:a & b)"),
        ("a b | (c) d", "(((a & b) | c) & d)", "((a & b) | (c & d))"),
        ("@f|g:a|b", "f,g:(a | b)", "(f,g:a | b)"),
        ("it's a\\-b, c", "(it & s & a-b & c)", "(it & s & a-b & c)"),
    ];
    for (text, first, second) in cases {
        assert_eq!(parsed(text, 1), first);
        assert_eq!(parsed(text, 2), second);
    }
}

#[test]
fn conditions_take_parameters() {
    assert_eq!(parsed("@n:[(-$p +inf]", 2), r#"Range("n", (Excluded(-5.0), Included(inf)))"#);
    assert_eq!(parsed("@n != $p", 2), r#"-Range("n", (Included(5.0), Included(5.0)))"#);
    assert_eq!(parsed("@t:{ $p | *b* }", 2), r#"Tags("t", [Exact([53]), Pattern(Infix("b"))])"#);
    assert_eq!(parsed("$q", 2), "No such parameter `q`");
}

#[test]
fn a_long_parameter_cannot_be_multiplied() {
    let parameters = [("p".to_owned(), vec![b'a'; 8 << 20])];
    let text = format!("@t:{{{}a}}", "$p|".repeat(1000));
    assert!(parse(text.as_bytes(), &parameters, 2).unwrap_err().to_string().contains("too long"));
}

#[test]
fn mistakes_and_excess_are_syntax_errors() {
    let deep = "(".repeat(100_000);
    let negated = "-".repeat(100_000);
    let long = "a ".repeat(100_000);
    for text in ["a)", "@f", "@f:{a", "@n:[1", "\"a", "%a", "a=>[KNN", &deep, &negated, &long] {
        for dialect in [1, 2] {
            assert!(parsed(text, dialect).starts_with("Syntax error"), "{text}");
        }
    }
}

//! How the modules of a crate are connected.

use alloc::collections::{BTreeMap, BTreeSet};

use crate::lexer::code_only;
use crate::{Package, Tree};

/// The layers of `synod-core`, from the ground up. A module imports from its own layer and from those below.
const CORE: &[&[&str]] = &[
    &["machine", "sync"],
    &["codec", "frame"],
    &["replicated_log"],
    &["session", "state_machine", "client", "io", "replication"],
    &["journal", "mem", "conform"],
];

/// The most files in which one type has methods of its own, and the most methods.
const FILES: usize = 3;
const METHODS: usize = 40;

/// The type that has two methods more. All of them are public, so none can move or go.
const BUILDER: &str = "ServerBuilder";

type Path = Vec<String>;

/// The modules of a crate, and the names that each re-exports from its children.
struct Crate {
    modules: BTreeMap<Path, Vec<String>>,
    exports: BTreeMap<(Path, String), Path>,
}

/// A reader can start at the bottom: no two modules of one folder need each other.
pub(crate) fn circles(tree: &Tree) -> Vec<String> {
    let mut complaints = Vec::new();
    for package in tree.members() {
        let all = Crate::read(tree, &package);
        for (parent, edges) in all.imports() {
            let folder = package.path(&["src", &parent.join("/")].join("/"));
            let folder = folder.trim_end_matches('/');
            for circle in strongly_connected(&edges) {
                complaints.push(format!("{folder}: {} need each other", circle.join(", ")));
            }
        }
    }
    complaints
}

/// The modules of `synod-core` import downwards only.
pub(crate) fn layers(tree: &Tree) -> Vec<String> {
    let layer = |module: &str| CORE.iter().position(|layer| layer.contains(&module));
    let mut complaints = Vec::new();
    for package in tree.members() {
        if package.name() != "synod-core" {
            continue;
        }
        let mut imports = Crate::read(tree, &package).imports();
        for (from, to) in imports.remove(&Path::new()).unwrap_or_default() {
            for to in to {
                if layer(&from) < layer(&to) && layer(&from).is_some() {
                    complaints.push(format!("{}: {from} imports from {to}", package.path("src")));
                }
            }
        }
    }
    complaints
}

/// The methods of a type stand in few files.
pub(crate) fn methods(tree: &Tree) -> Vec<String> {
    let mut complaints = Vec::new();
    for package in tree.members() {
        let src = package.path("src/");
        let root = tree
            .text(&package.path("src/lib.rs"))
            .map(tokens)
            .unwrap_or_default();
        // Public modules are areas of their own: each may have a `Config`.
        let is_area = |name: &str| {
            root.windows(3)
                .any(|w| w[0] == "pub" && w[1] == "mod" && w[2] == name)
        };
        let mut types: BTreeMap<(String, String), (BTreeSet<&str>, usize)> = BTreeMap::new();
        for (path, text) in tree.files(&src, ".rs") {
            let first = path[src.len()..]
                .split(['/', '.'])
                .next()
                .unwrap_or_default();
            let area = if is_area(first) { first } else { "" };
            for (name, methods) in inherent_impls(&tokens(text)) {
                let (files, count) = types.entry((area.to_string(), name)).or_default();
                files.insert(path);
                *count += methods;
            }
        }
        for ((area, name), (files, count)) in types {
            let folder = format!("{src}{area}");
            let folder = folder.trim_end_matches('/');
            if files.len() > FILES || count > METHODS + 2 * usize::from(name == BUILDER) {
                let files = files.len();
                complaints.push(format!(
                    "{folder}: {name} has {count} methods in {files} files"
                ));
            }
        }
    }
    complaints
}

impl Crate {
    fn read(tree: &Tree, package: &Package) -> Self {
        let src = package.path("src/");
        let mut modules = BTreeMap::new();
        for (path, text) in tree.files(&src, ".rs") {
            let inside = path[src.len()..].trim_end_matches(".rs");
            // Unit tests may use the whole crate.
            if inside.split('/').any(|name| name == "tests") {
                continue;
            }
            let mut module: Path = inside.split('/').map(String::from).collect();
            if matches!(
                module.last().map(String::as_str),
                Some("mod" | "lib" | "main")
            ) {
                module.pop();
            }
            modules.insert(module, tokens(text));
        }
        let mut exports = BTreeMap::new();
        for (module, tokens) in &modules {
            for at in 1..tokens.len() {
                if tokens[at] != "use" || !matches!(tokens[at - 1].as_str(), "pub" | ")") {
                    continue;
                }
                let mut leaves = Vec::new();
                read_path(tokens, at + 1, &Path::new(), &mut leaves);
                for leaf in leaves {
                    let child = [module.as_slice(), &leaf[..1]].concat();
                    if let Some(name) = leaf.last().filter(|_| modules.contains_key(&child)) {
                        exports.insert((module.clone(), name.clone()), child);
                    }
                }
            }
        }
        Self { modules, exports }
    }

    /// For each folder, which of its modules import from which others there.
    fn imports(&self) -> BTreeMap<Path, BTreeMap<String, BTreeSet<String>>> {
        let mut imports: BTreeMap<Path, BTreeMap<String, BTreeSet<String>>> = BTreeMap::new();
        for (module, tokens) in &self.modules {
            let mut paths = Vec::new();
            for at in 0..tokens.len() {
                let begins = at == 0 || tokens[at - 1] != "::";
                if begins && matches!(tokens[at].as_str(), "crate" | "super") {
                    read_path(tokens, at, &Path::new(), &mut paths);
                }
            }
            for path in paths {
                let target = self.resolve(module, &path);
                let shared = module
                    .iter()
                    .zip(&target)
                    .take_while(|(a, b)| a == b)
                    .count();
                if let (Some(from), Some(to)) = (module.get(shared), target.get(shared)) {
                    let folder = imports.entry(module[..shared].to_vec()).or_default();
                    folder.entry(from.clone()).or_default().insert(to.clone());
                }
            }
        }
        imports
    }

    /// The module that a path leads to, through re-exports.
    fn resolve(&self, from: &Path, path: &[String]) -> Path {
        let mut at = from.clone();
        for name in path {
            match name.as_str() {
                "crate" => at.clear(),
                "super" => {
                    at.pop();
                }
                name => {
                    let child = [at.as_slice(), &[name.to_string()]].concat();
                    if self.modules.contains_key(&child) {
                        at = child;
                    } else if let Some(home) = self.exports.get(&(at.clone(), name.to_string())) {
                        at.clone_from(home);
                    } else {
                        break;
                    }
                }
            }
        }
        at
    }
}

/// The words and signs of a file, without comments, strings and its test module.
fn tokens(text: &str) -> Vec<String> {
    let code = code_only(text);
    let has_body = |at: &usize| {
        code[*at..]
            .lines()
            .nth(1)
            .is_some_and(|it| it.ends_with('{'))
    };
    let mut test_modules = code.match_indices("#[cfg(test)]\nmod ").map(|(at, _)| at);
    let end = test_modules.find(has_body).unwrap_or(code.len());
    let mut tokens: Vec<String> = Vec::new();
    let mut in_word = false;
    for c in code[..end].chars() {
        let is_word = c.is_alphanumeric() || c == '_';
        match tokens.last_mut() {
            Some(last) if is_word && in_word => last.push(c),
            Some(last) if c == ':' && last == ":" => last.push(c),
            _ if c.is_whitespace() => {}
            _ => tokens.push(c.to_string()),
        }
        in_word = is_word;
    }
    tokens
}

/// Reads a path or a tree of paths from `at` on; where it ends.
fn read_path(tokens: &[String], mut at: usize, before: &Path, leaves: &mut Vec<Path>) -> usize {
    let mut path = before.clone();
    while let Some(token) = tokens.get(at) {
        if token == "{" {
            at += 1;
            while tokens.get(at).is_some_and(|token| token != "}") {
                at = read_path(tokens, at, &path, leaves);
                while tokens
                    .get(at)
                    .is_some_and(|token| token != "," && token != "}")
                {
                    at += 1;
                }
                at += usize::from(tokens.get(at).is_some_and(|token| token == ","));
            }
            return at + 1;
        }
        path.push(token.clone());
        if tokens.get(at + 1).is_none_or(|next| next != "::") {
            leaves.push(path);
            return at + 1;
        }
        at += 2;
    }
    at
}

/// The types with an `impl` of their own, and how many functions stand in it.
fn inherent_impls(tokens: &[String]) -> Vec<(String, usize)> {
    let mut found = Vec::new();
    let mut at = 0;
    while at < tokens.len() {
        if tokens[at] != "impl" || at > 0 && !matches!(tokens[at - 1].as_str(), "}" | ";" | "]") {
            at += 1;
            continue;
        }
        let open = (at..tokens.len())
            .find(|at| tokens[*at] == "{")
            .unwrap_or(tokens.len());
        let head = &tokens[at + 1..open];
        let start = if head.first().is_some_and(|first| first == "<") {
            let mut depth = 0;
            let end = head.iter().position(|token| {
                depth += i32::from(token == "<") - i32::from(token == ">");
                depth == 0
            });
            end.map_or(0, |end| end + 1)
        } else {
            0
        };
        let mut depth = 0;
        let end = (open..tokens.len()).find(|at| {
            depth += i32::from(tokens[*at] == "{") - i32::from(tokens[*at] == "}");
            depth == 0
        });
        let end = end.unwrap_or(tokens.len());
        if !head.iter().any(|token| token == "for")
            && let Some(name) = head.get(start)
        {
            let functions = tokens[open..end].iter().filter(|token| *token == "fn");
            found.push((name.clone(), functions.count()));
        }
        at = end;
    }
    found
}

/// The groups of modules that need each other, each sorted.
fn strongly_connected(edges: &BTreeMap<String, BTreeSet<String>>) -> Vec<Vec<String>> {
    let reach = |from: &String| {
        let (mut seen, mut next) = (BTreeSet::new(), vec![from]);
        while let Some(module) = next.pop() {
            for to in edges.get(module).into_iter().flatten() {
                if seen.insert(to) {
                    next.push(to);
                }
            }
        }
        seen
    };
    let reached: BTreeMap<_, _> = edges.keys().map(|module| (module, reach(module))).collect();
    let mut circles = BTreeSet::new();
    for (module, seen) in &reached {
        if seen.contains(*module) {
            let back = |other: &&&String| reached.get(**other).is_some_and(|r| r.contains(*module));
            let circle: Vec<String> = seen.iter().filter(back).map(|m| (**m).clone()).collect();
            circles.insert(circle);
        }
    }
    circles
        .into_iter()
        .filter(|circle| circle.len() > 1)
        .collect()
}

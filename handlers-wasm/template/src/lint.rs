//! Finds unknown names in a template's syntax tree.
//!
//! The engine looks a name up only when it gets there. A typo in a branch for failed servers would then show during
//! the first outage.

use minijinja::machinery::ast::{Call, CallArg, Expr, Filter, ForLoop, Stmt};
use minijinja::machinery::{Span, parse};
use minijinja::{Environment, tests};

use crate::context::VARIABLES;
use crate::objects::Kind;
use crate::render::describe;

/// The filters whose result has items of their input.
const SELECTING: [&str; 8] = ["list", "reject", "rejectattr", "reverse", "select", "selectattr", "sort", "unique"];

/// What is known about the result of an expression.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Type {
    One(Kind),
    List(Kind),
    Unknown,
}

impl Type {
    fn item(self) -> Self {
        if let Self::List(kind) = self { Self::One(kind) } else { Self::Unknown }
    }
}

/// Returns the first syntax error or unknown name, with its line.
pub(crate) fn check(source: &str, environment: &Environment<'_>) -> Result<(), String> {
    let tree = parse(source, "template", environment.syntax().clone()).map_err(|error| describe(&error))?;
    let globals = VARIABLES.into_iter().chain(environment.globals().map(|(name, _)| name));
    let typed = |name| match name {
        "node" => (name, Type::One(Kind::Member)),
        "members" => (name, Type::List(Kind::Member)),
        _ => (name, Type::Unknown),
    };
    Lint { environment, scope: globals.map(typed).collect() }.statement(&tree)
}

fn mistake<T>(span: Span, message: String) -> Result<T, String> {
    Err(format!("line {}: {message}", span.start_line))
}

/// The field of its items that a filter reads, as in `selectattr("tags.zone")` or `sort(attribute="port")`.
fn named_field<'a>(filter: &'a Filter<'_>) -> Option<&'a str> {
    let path = filter.args.iter().find_map(|argument| match argument {
        CallArg::Kwarg("attribute", path) => Some(path),
        CallArg::Pos(path) if ["selectattr", "rejectattr", "groupby"].contains(&filter.name) => Some(path),
        _ => None,
    })?;
    let Expr::Const(path) = path else { return None };
    path.value.as_str()?.split(['.', ',']).next()
}

struct Lint<'a> {
    environment: &'a Environment<'a>,
    /// The visible variables, innermost last.
    scope: Vec<(&'a str, Type)>,
}

impl<'a> Lint<'a> {
    fn statements(&mut self, statements: &'a [Stmt<'a>]) -> Result<(), String> {
        statements.iter().try_for_each(|statement| self.statement(statement))
    }

    fn statement(&mut self, statement: &'a Stmt<'a>) -> Result<(), String> {
        match statement {
            Stmt::Template(template) => self.statements(&template.children),
            Stmt::EmitRaw(_) => Ok(()),
            Stmt::EmitExpr(emit) => self.all([&emit.expr]),
            Stmt::Do(statement) => self.call(&statement.call).map(drop),
            Stmt::ForLoop(for_loop) => self.for_loop(for_loop),
            Stmt::IfCond(condition) => {
                self.all([&condition.expr])?;
                self.statements(&condition.true_body)?;
                self.statements(&condition.false_body)
            }
            Stmt::WithBlock(with) => {
                let outer = self.scope.len();
                with.assignments.iter().try_for_each(|(target, value)| self.set(target, value))?;
                self.statements(&with.body)?;
                self.scope.truncate(outer);
                Ok(())
            }
            Stmt::Set(set) => self.set(&set.target, &set.expr),
            Stmt::SetBlock(set) => {
                self.statements(&set.body)?;
                self.all(&set.filter)?;
                self.bind(&set.target, Type::Unknown);
                Ok(())
            }
            Stmt::AutoEscape(block) => self.all([&block.enabled]).and_then(|()| self.statements(&block.body)),
            Stmt::FilterBlock(block) => self.all([&block.filter]).and_then(|()| self.statements(&block.body)),
        }
    }

    fn for_loop(&mut self, for_loop: &'a ForLoop<'a>) -> Result<(), String> {
        let outer = self.scope.len();
        let list = self.expression(&for_loop.iter)?;
        self.bind(&for_loop.target, if for_loop.recursive { Type::Unknown } else { list.item() });
        self.all(&for_loop.filter_expr)?;
        self.scope.push(("loop", Type::Unknown));
        self.statements(&for_loop.body)?;
        self.scope.truncate(outer);
        self.statements(&for_loop.else_body)
    }

    fn set(&mut self, target: &'a Expr<'a>, value: &'a Expr<'a>) -> Result<(), String> {
        let new = self.expression(value)?;
        // The assignment may be in a branch that is not taken, so the variable may keep its old type.
        let old = if let Expr::Var(variable) = target { self.lookup(variable.id) } else { None };
        self.bind(target, if old.is_none_or(|old| old == new) { new } else { Type::Unknown });
        Ok(())
    }

    fn bind(&mut self, target: &'a Expr<'a>, of: Type) {
        match target {
            Expr::Var(variable) => self.scope.push((variable.id, of)),
            Expr::List(list) => list.items.iter().for_each(|item| self.bind(item, Type::Unknown)),
            Expr::Tuple(tuple) => tuple.items.iter().for_each(|item| self.bind(item, Type::Unknown)),
            _ => {}
        }
    }

    fn lookup(&self, name: &str) -> Option<Type> {
        self.scope.iter().rfind(|(known, _)| *known == name).map(|(_, of)| *of)
    }

    fn all<'e>(&self, expressions: impl IntoIterator<Item = &'e Expr<'e>>) -> Result<(), String> {
        expressions.into_iter().try_for_each(|expression| self.expression(expression).map(drop))
    }

    fn arguments(&self, arguments: &[CallArg<'_>]) -> Result<(), String> {
        self.all(arguments.iter().map(|argument| match argument {
            CallArg::Pos(it) | CallArg::Kwarg(_, it) | CallArg::PosSplat(it) | CallArg::KwargSplat(it) => it,
        }))
    }

    fn expression(&self, expression: &Expr<'_>) -> Result<Type, String> {
        let span = expression.span();
        match expression {
            Expr::Var(variable) => {
                let names = "node, members, apps, serial, endpoints(APP), servers(APP), instances(APP) and value(KEY)";
                let unknown = || mistake(span, format!("`{}` is undefined; templates have {names}", variable.id));
                return self.lookup(variable.id).map_or_else(unknown, Ok);
            }
            Expr::Call(call) => return self.call(call),
            Expr::Filter(filter) => {
                let input = filter.expr.as_ref().map_or(Ok(Type::Unknown), |input| self.expression(input))?;
                if !tests::is_filter(&self.environment.empty_state(), filter.name) {
                    return mistake(span, format!("there is no filter `{}`", filter.name));
                }
                self.arguments(&filter.args)?;
                if let (Type::List(kind), Some(field)) = (input, named_field(filter)) {
                    kind.field(field).or_else(|message| mistake(span, message))?;
                }
                return Ok(match filter.name {
                    "first" | "last" => input.item(),
                    name if SELECTING.contains(&name) => input,
                    _ => Type::Unknown,
                });
            }
            Expr::Test(test) => {
                self.all([&test.expr])?;
                if !tests::is_test(&self.environment.empty_state(), test.name) {
                    return mistake(span, format!("there is no test `{}`", test.name));
                }
                self.arguments(&test.args)?;
            }
            Expr::GetAttr(get) => {
                if let Type::One(kind) = self.expression(&get.expr)? {
                    kind.field(get.name).or_else(|message| mistake(span, message))?;
                }
            }
            Expr::GetItem(get) => {
                self.all([&get.subscript_expr])?;
                return Ok(self.expression(&get.expr)?.item());
            }
            Expr::Slice(slice) => {
                self.all([&slice.start, &slice.stop, &slice.step].into_iter().flatten())?;
                return self.expression(&slice.expr);
            }
            Expr::Const(_) => {}
            Expr::UnaryOp(operation) => self.all([&operation.expr])?,
            Expr::BinOp(operation) => self.all([&operation.left, &operation.right])?,
            Expr::Compare(chain) => self.all([&chain.expr].into_iter().chain(chain.ops.iter().map(|it| &it.expr)))?,
            Expr::IfExpr(it) => self.all([&it.test_expr, &it.true_expr].into_iter().chain(&it.false_expr))?,
            Expr::List(list) => self.all(&list.items)?,
            Expr::Tuple(tuple) => self.all(&tuple.items)?,
            Expr::Map(map) => self.all(map.keys.iter().chain(&map.values))?,
        }
        Ok(Type::Unknown)
    }

    fn call(&self, call: &Call<'_>) -> Result<Type, String> {
        self.all([&call.expr])?;
        self.arguments(&call.args)?;
        let span = call.expr.span();
        match &call.expr {
            Expr::Var(function) if ["endpoints", "servers"].contains(&function.id) => Ok(Type::List(Kind::Endpoint)),
            Expr::Var(function) if function.id == "instances" => Ok(Type::List(Kind::Instance)),
            Expr::Var(variable) if VARIABLES.contains(&variable.id) => {
                mistake(span, format!("`{}` is not a function: write it without parentheses", variable.id))
            }
            // Only `loop` has methods.
            Expr::GetAttr(method) if !["cycle", "changed"].contains(&method.name) => {
                mistake(span, format!("there is no method `{}`: use a filter, as in `tags | items`", method.name))
            }
            _ => Ok(Type::Unknown),
        }
    }
}

//! The limits on files and functions.

use syn::visit::{self, Visit};
use syn::{Block, FnArg, Signature, Type};

use super::{SourceFile, assert_no_problems, workspace_sources};

const FILE_LINES_MAX: usize = 600;
const FUNCTION_LINES_MAX: usize = 70;

/// Collects what is wrong with the functions of a file, each with its line number.
#[derive(Default)]
struct FunctionProblems(Vec<String>);

impl FunctionProblems {
    fn find(text: &str) -> Vec<String> {
        let mut problems = Self::default();
        problems.visit_file(&syn::parse_file(text).expect("valid Rust"));
        problems.0
    }

    fn check_length(&mut self, signature: &Signature, body: &Block) {
        let line = signature.ident.span().start().line;
        let count = body.brace_token.span.close().end().line + 1 - line;
        if count > FUNCTION_LINES_MAX {
            self.0.push(format!(
                "{line}: a function of {count} lines, {FUNCTION_LINES_MAX} allowed; split it"
            ));
        }
    }
}

impl Visit<'_> for FunctionProblems {
    fn visit_fn_arg(&mut self, argument: &FnArg) {
        if let FnArg::Typed(argument) = argument
            && matches!(&*argument.ty, Type::Tuple(tuple) if !tuple.elems.is_empty())
        {
            let line = argument.colon_token.span.start().line;
            self.0.push(format!("{line}: a tuple as an argument; name a struct"));
        }
    }

    fn visit_item_fn(&mut self, function: &syn::ItemFn) {
        self.check_length(&function.sig, &function.block);
        visit::visit_item_fn(self, function);
    }

    fn visit_impl_item_fn(&mut self, function: &syn::ImplItemFn) {
        self.check_length(&function.sig, &function.block);
        visit::visit_impl_item_fn(self, function);
    }

    fn visit_trait_item_fn(&mut self, function: &syn::TraitItemFn) {
        function.default.iter().for_each(|body| self.check_length(&function.sig, body));
        visit::visit_trait_item_fn(self, function);
    }
}

#[test]
fn files_are_short_and_begin_with_a_comment() {
    let mut problems = Vec::new();
    for SourceFile { path, text } in workspace_sources() {
        let count = text.lines().count();
        if count > FILE_LINES_MAX {
            problems.push(format!("{path}: {count} lines, {FILE_LINES_MAX} allowed; split it"));
        }
        if !text.starts_with("//! ") {
            problems.push(format!("{path}: begin with a `//!` comment on what the file does"));
        }
    }
    assert_no_problems(problems);
}

#[test]
fn functions_are_short_and_take_no_tuples() {
    let mut problems = Vec::new();
    for SourceFile { path, text } in workspace_sources() {
        problems.extend(FunctionProblems::find(&text).iter().map(|it| format!("{path}:{it}")));
    }
    assert_no_problems(problems);
}

#[test]
fn a_long_function_and_a_tuple_argument_are_found() {
    let function = |lines: usize| format!("fn a(x: ()) {{{}}}\n", "\n".repeat(lines - 1));
    let text = format!("{}impl A {{ {} fn b(x: (u8, u8)) {{}} }}", function(70), function(71));
    let expected = [
        "71: a function of 71 lines, 70 allowed; split it",
        "142: a tuple as an argument; name a struct",
    ];
    assert_eq!(FunctionProblems::find(&text), expected);
}

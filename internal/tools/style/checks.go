package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

const maxColumns, tabColumns = 120, 4

// A finding is a violation of a check. It is reported if any of its lines has changed.
type finding struct {
	lines
	message string
}

// sourceExtensions lists the programming languages of the repository. Pages and data may need long lines for tables.
var sourceExtensions = []string{".go", ".c", ".java", ".js", ".mjs", ".pl", ".py", ".rb", ".sh", ".ts"}

func isSource(name string) bool {
	if strings.HasPrefix(path.Base(name), ".") { // Editors name their lock files like this.
		return false
	}
	return slices.Contains(sourceExtensions, path.Ext(name)) || path.Dir(name) == ".ci"
}

// checkFile returns the findings in all lines of a source file.
func checkFile(name, source string) ([]finding, error) {
	findings := longLines(source)
	if path.Ext(name) != ".go" || strings.Contains("/"+name, "/testdata/") {
		return findings, nil
	}

	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, name, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	add := func(from, to token.Pos, message string) {
		span := lines{positions.Position(from).Line, positions.Position(to).Line}
		findings = append(findings, finding{span, message})
	}

	const hidden = "the condition does not use this assignment; write the assignment on its own line"
	const onlyValues = "this failure prints only values; say what was done, what came back and what was expected"
	isTest := strings.HasSuffix(name, "_test.go") ||
		slices.ContainsFunc(file.Imports, func(spec *ast.ImportSpec) bool { return spec.Path.Value == `"testing"` })
	for node := range ast.Preorder(file) {
		switch n := node.(type) {
		case *ast.IfStmt:
			if hidesAssignment(n.Init, n.Cond) {
				add(n.Pos(), n.Body.Lbrace, hidden)
			}
		case *ast.SwitchStmt:
			if hidesAssignment(n.Init, switchConditions(n)...) {
				add(n.Pos(), n.Body.Lbrace, hidden)
			}
		case *ast.CallExpr:
			if isTest && failsWithOnlyValues(n) {
				add(n.Pos(), n.End(), onlyValues)
			}
		}
	}
	return findings, nil
}

func longLines(source string) (findings []finding) {
	for i, line := range strings.Split(source, "\n") {
		line = strings.TrimSuffix(line, "\r")
		columns := utf8.RuneCountInString(line) + strings.Count(line, "\t")*(tabColumns-1)
		if columns > maxColumns {
			message := fmt.Sprintf("the line has %d columns, and the limit is %d", columns, maxColumns)
			findings = append(findings, finding{lines{i + 1, i + 1}, message})
		}
	}
	return findings
}

func switchConditions(s *ast.SwitchStmt) (conditions []ast.Expr) {
	if s.Tag != nil {
		conditions = append(conditions, s.Tag)
	}
	for _, clause := range s.Body.List {
		conditions = append(conditions, clause.(*ast.CaseClause).List...)
	}
	return conditions
}

// hidesAssignment reports whether the statement before some conditions assigns only to variables that they do not read.
func hidesAssignment(init ast.Stmt, conditions ...ast.Expr) bool {
	var targets []ast.Expr
	switch s := init.(type) {
	case *ast.AssignStmt:
		targets = s.Lhs
	case *ast.IncDecStmt:
		targets = []ast.Expr{s.X}
	default:
		return false
	}

	read := map[string]bool{}
	for _, condition := range conditions {
		fields := map[*ast.Ident]bool{} // The name after a dot is not a variable.
		for node := range ast.Preorder(condition) {
			if selector, ok := node.(*ast.SelectorExpr); ok {
				fields[selector.Sel] = true
			}
			name, _ := node.(*ast.Ident)
			if expression, ok := node.(ast.Expr); ok && !fields[name] {
				read[types.ExprString(expression)] = true
			}
		}
	}
	return !slices.ContainsFunc(targets, func(target ast.Expr) bool { return read[types.ExprString(target)] })
}

var (
	failureMethod = regexp.MustCompile(`^(Error|Fatal)f?$`)
	notATest      = regexp.MustCompile(`^(fmt|http)$|(?i)log(ger)?$`)
	formatVerb    = regexp.MustCompile(`%[^a-zA-Z%]*[a-zA-Z%]`)
	word          = regexp.MustCompile(`\pL\pL`)
	// errorName recognizes an error without type information, by the name of its variable, field or function.
	errorName = regexp.MustCompile(`^(errors\.|context\.Cause\(|(<-)?err([A-Z0-9s]|$))|(\.err|Err|Error)(\(.*\))?$`)
)

// failsWithOnlyValues reports whether a call fails a test without any words. An error counts as words if it stands
// alone, behind a label as in "%s: %v", or above some output as in "%v\n%s". Beside other values, it may be nil.
func failsWithOnlyValues(call *ast.CallExpr) bool {
	method, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || !failureMethod.MatchString(method.Sel.Name) || len(call.Args) == 0 || call.Ellipsis.IsValid() {
		return false
	}
	if notATest.MatchString(types.ExprString(method.X)) {
		return false
	}

	// Separate the text from the values. A format that is not a literal cannot be judged.
	var texts []string
	var values, errs int
	for i, arg := range call.Args {
		literals := stringLiterals(arg)
		isFormat := i == 0 && strings.HasSuffix(method.Sel.Name, "f")
		switch {
		case isFormat && literals == "":
			return false
		case isFormat:
			texts = append(texts, literals)
		case errorName.MatchString(types.ExprString(arg)):
			errs++
		case literals != "":
			texts = append(texts, literals)
		default:
			values++
		}
	}

	text := strings.Join(texts, " ")
	if word.MatchString(formatVerb.ReplaceAllString(text, " ")) {
		return false
	}
	errorSpeaks := values == 0 || strings.Contains(text, ": ") || strings.HasPrefix(text, "%v\n")
	return errs == 0 || !errorSpeaks
}

// stringLiterals returns the literal parts of a string, of a concatenation, or of a call of package fmt.
func stringLiterals(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value)
		return text
	case *ast.CallExpr:
		if strings.HasPrefix(types.ExprString(e.Fun), "fmt.") && len(e.Args) > 0 {
			return stringLiterals(e.Args[0])
		}
	case *ast.BinaryExpr:
		if e.Op == token.ADD {
			return stringLiterals(e.X) + stringLiterals(e.Y)
		}
	}
	return ""
}

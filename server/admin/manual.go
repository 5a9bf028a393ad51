package admin

import (
	"bytes"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"path"
	"regexp"
	"strings"
	"unicode"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/extension"
	"github.com/yuin/goldmark/parser"
	markdown "github.com/yuin/goldmark/text"
	"github.com/yuin/goldmark/util"

	"github.com/balsa-broker/balsa/docs"
)

// The manual is served under manualRoot. The path of a page is that of its file in docs/ without the suffix .md.
const manualRoot = "/docs"

// pages renders the manual. It leaves out raw HTML.
var pages = goldmark.New(goldmark.WithExtensions(extension.Table), goldmark.WithParserOptions(
	parser.WithAutoHeadingID(), parser.WithASTTransformers(util.Prioritized(linkTransformer{}, 100))))

// fileKey is the key of the page's file name in a parser.Context.
var fileKey = parser.NewContextKey()

var pageTemplate = template.Must(template.New("page").Parse(`<!DOCTYPE html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>{{.Title}} - Balsa</title>
<style>
:root { color-scheme: light dark }
body { max-width: 60rem; margin: 1rem auto; padding: 0 1rem; font: 1rem/1.5 system-ui, sans-serif }
pre, table { display: block; overflow-x: auto }
pre { padding: .6rem; background: #8882 }
img { max-width: 100% }
code { font-size: .9em }
table { border-collapse: collapse }
th, td { border: 1px solid #8886; padding: .2rem .5rem; text-align: left; vertical-align: top }
</style>
</head>
<body>
<p><a href="` + manualRoot + `">Manual</a> of Balsa {{.Version}}</p>
{{.Body}}</body>
</html>
`))

// manual serves a page of the manual, or its index. A client that accepts HTML gets HTML, unless the path ends in .md.
// All other requests get the Markdown source.
func (s *Server) manual(w http.ResponseWriter, r *http.Request) {
	if serveChart(w, docs.Images, r.PathValue("page")) {
		return
	}
	name, plain := strings.CutSuffix(strings.Trim(r.PathValue("page"), "/"), ".md")
	_, source, err := pageSource(name)
	if err != nil {
		writeText(w, http.StatusNotFound, "The manual has no such page. Its index is "+manualRoot+"\n")
		return
	}
	w.Header().Set("Vary", "Accept")
	if plain || !strings.Contains(r.Header.Get("Accept"), "text/html") {
		writeText(w, http.StatusOK, string(source))
		return
	}
	title, body, err := ManualPage(name)
	if err != nil {
		s.o.Logger.Error("rendering a page of the manual", "page", name, "error", err)
		writeText(w, http.StatusInternalServerError, "cannot render this page\n")
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; img-src 'self'")
	_ = pageTemplate.Execute(w, struct { // fails only if the client has disconnected
		Title, Version string
		Body           template.HTML
	}{title, s.o.Version, body})
}

// serveChart serves an SVG image of the manual, and reports whether the file is one.
func serveChart(w http.ResponseWriter, files fs.FS, file string) bool {
	if path.Ext(file) != ".svg" {
		return false
	}
	image, err := fs.ReadFile(files, file)
	if err != nil {
		return false
	}
	w.Header().Set("Content-Type", "image/svg+xml")
	w.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'")
	_, _ = w.Write(image) // fails only if the client has disconnected
	return true
}

// ManualPage returns a page of the manual as HTML. See pageSource for the name.
func ManualPage(name string) (title string, body template.HTML, err error) {
	file, source, err := pageSource(name)
	if err != nil {
		return "", "", err
	}
	html, err := renderPage(file, source)
	return pageTitle(source), template.HTML(html), err
}

// pageSource returns the file name of a page, relative to docs/, and its Markdown source. Examples of page names are
// "install", "design/segment", "design" (the README of that directory) and "" (the index).
func pageSource(name string) (file string, source []byte, err error) {
	for _, file := range []string{name + ".md", path.Join(name, "README.md")} {
		if source, err = fs.ReadFile(docs.Pages, file); err == nil {
			return file, source, nil
		}
	}
	return "", nil, err
}

var linkMarkup = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`)

// pageTitle returns the first top-level heading of a page.
func pageTitle(source []byte) string {
	_, rest, _ := strings.Cut("\n"+string(source), "\n# ")
	title, _, _ := strings.Cut(rest, "\n")
	return title
}

// renderPage converts a page to HTML. The page's links are relative to its file in docs/.
func renderPage(file string, source []byte) ([]byte, error) {
	var b bytes.Buffer
	err := pages.Convert(source, &b, pageContext(file))
	return b.Bytes(), err
}

// pageContext returns the state for parsing one file once.
func pageContext(file string) parser.ParseOption {
	ctx := parser.NewContext(parser.WithIDs(anchors{}))
	ctx.Set(fileKey, file)
	return parser.WithContext(ctx)
}

// anchors gives headings the same IDs as on GitHub, so that a link works in both places.
type anchors map[string]int

func (a anchors) Put(id []byte) { a[string(id)]++ }

func (a anchors) Generate(heading []byte, _ ast.NodeKind) []byte {
	id := strings.Map(func(r rune) rune {
		switch {
		case unicode.IsLetter(r), unicode.IsDigit(r), r == '-', r == '_':
			return unicode.ToLower(r)
		case r == ' ':
			return '-'
		}
		return -1
	}, strings.TrimSpace(string(heading)))
	n := a[id]
	a[id]++
	if n > 0 {
		id = fmt.Sprintf("%s-%d", id, n)
	}
	return []byte(id)
}

// linkTransformer turns links between the files of the manual into links between its pages.
type linkTransformer struct{}

func (linkTransformer) Transform(doc *ast.Document, _ markdown.Reader, ctx parser.Context) {
	file, _ := ctx.Get(fileKey).(string)
	_ = ast.Walk(doc, func(n ast.Node, entering bool) (ast.WalkStatus, error) { // the callback never returns an error
		if link, ok := n.(*ast.Link); ok && entering {
			link.Destination = []byte(pageLink(file, string(link.Destination)))
		}
		if image, ok := n.(*ast.Image); ok && entering {
			image.Destination = []byte(path.Join(manualRoot, path.Dir(file), string(image.Destination)))
		}
		return ast.WalkContinue, nil
	})
}

// pageLink converts a link in a file of the manual to a URL: "../upgrade.md#back" in "design/segment.md" becomes
// "/docs/upgrade#back". Links to other sites and within the page are unchanged.
func pageLink(file, link string) string {
	target, anchor, _ := strings.Cut(link, "#")
	target, isPage := strings.CutSuffix(target, ".md")
	if !isPage || strings.Contains(target, "://") {
		return link
	}
	if !path.IsAbs(target) {
		target = path.Join(manualRoot, path.Dir(file), target)
	}
	target = strings.TrimSuffix(target, "/README")
	if anchor != "" {
		target += "#" + anchor
	}
	return target
}

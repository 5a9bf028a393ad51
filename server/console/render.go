package console

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"html/template"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync"
)

//go:embed templates/*.html static
var files embed.FS

// page is the data of a template.
type page struct {
	Template string
	Title    string
	Section  string // the section of the navigation bar
	Live     string // the URL of the page's event stream; empty if the page is not live
	JSON     string // the URL of the page's data as JSON
	D        any    // the data of the view or form
	v        *visit
	sort     field // the parameter that sorts the page's list, if there is one
}

// The following methods are called by the templates.

func (p *page) Version() string        { return p.v.c.o.Version }
func (p *page) Broker() int32          { return p.v.c.o.Config().NodeID() }
func (p *page) Known() bool            { return p.v.id.Principal != "" }
func (p *page) HasSession() bool       { return p.v.session != nil }
func (p *page) Token() string          { return p.v.token() }
func (p *page) Get(name string) string { return p.v.query.Get(name) }
func (p *page) Notice() string         { return p.v.c.notices.find(p.Get("done"), p.v.id.Principal) }

// User returns the name of the visitor, or "" for an anonymous one.
func (p *page) User() string {
	if p.v.anonymous() {
		return ""
	}
	return p.v.id.LocalName()
}

// With returns the URL of this page with some parameters changed.
func (p *page) With(pairs ...any) string {
	query := maps.Clone(p.v.query)
	setPairs(query, pairs)
	return pageRoot + p.Template + queryText(query)
}

// link returns the URL of a page. The variadic arguments are alternating names and values of query parameters.
// User-chosen names never go into the path, because ".." and "/" have a special meaning there.
func link(name string, pairs ...any) string {
	query := url.Values{}
	setPairs(query, pairs)
	return pageRoot + name + queryText(query)
}

func setPairs(query url.Values, pairs []any) {
	for i := 0; i+1 < len(pairs); i += 2 {
		query.Set(fmt.Sprint(pairs[i]), fmt.Sprint(pairs[i+1]))
	}
}

// queryText encodes the nonempty parameters as a query string. It omits the parameter "done", so that the result
// message of an action is shown only once.
func queryText(query url.Values) string {
	kept := maps.Clone(query)
	maps.DeleteFunc(kept, func(name string, _ []string) bool { return query.Get(name) == "" || name == "done" })
	if len(kept) == 0 {
		return ""
	}
	return "?" + kept.Encode()
}

// templates returns the template set of each page. The templates are parsed on first use, so that they do not slow the
// start of every balsa command.
var templates = sync.OnceValue(func() map[string]*template.Template {
	base := template.Must(template.New("").Funcs(templateFuncs()).ParseFS(files, "templates/_*.html"))
	names, _ := fs.Glob(files, "templates/[a-z]*.html") // cannot fail, because the pattern is valid
	all := map[string]*template.Template{}
	for _, file := range names {
		all[strings.TrimSuffix(path.Base(file), ".html")] = template.Must(template.Must(base.Clone()).ParseFS(files, file))
	}
	return all
})

func templateOf(name string) *template.Template { return templates()[name] }

func (v *visit) render(w http.ResponseWriter, status int, p *page) {
	p.v = v
	var html bytes.Buffer
	if err := templateOf(p.Template).ExecuteTemplate(&html, "layout", p); err != nil {
		v.c.o.Logger.Error("rendering a page of the console", "page", p.Template, "err", err)
		http.Error(w, "cannot render this page", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, v.finish(html.String())) // fails only if the client has disconnected
}

// staticVersion is a hash of the static files. It is part of their URLs, so browsers can cache them indefinitely.
var staticVersion = sync.OnceValue(func() string {
	sum := sha256.New()
	names, _ := fs.Glob(files, "static/*") // cannot fail: the pattern is valid, and the files are embedded
	for _, name := range names {
		content, _ := files.ReadFile(name)
		sum.Write(content)
	}
	return hex.EncodeToString(sum.Sum(nil)[:6])
})

func serveStatic(w http.ResponseWriter, r *http.Request) {
	if r.URL.Query().Get("v") == staticVersion() {
		w.Header().Set("Cache-Control", "max-age=31536000, immutable")
	}
	http.ServeFileFS(w, r, files, "static/"+path.Base(r.PathValue("file")))
}

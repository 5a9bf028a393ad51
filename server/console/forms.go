package console

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/balsa-broker/balsa/cluster/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// form is the template data of an action.
type form struct {
	Action, Verb string // Action is the URL that the form posts to
	Danger       bool
	Cancel       string // the URL of the Cancel link
	Inputs       []input
	Secrets      []input // entered on the confirmation page
	Editable     bool
	Brokers      []operations.Node
	Error        string
	Change       *Change // the preview, or nil while the form is being filled in
	// Request is the validated input. It is base64-encoded, because browsers alter line endings and some bytes in field
	// values.
	Request string
}

type input struct {
	Name, Label, Help, Value string
	Kind                     fieldKind
	Choices                  []string
	Required                 bool
}

// form returns the form of an action, filled in with the given values.
func (a *action) form(in url.Values) *form {
	f := &form{Verb: a.verb, Danger: a.danger, Cancel: link(cmp.Or(a.list, a.section), "vhost", in.Get("vhost"))}
	var given []any
	for _, x := range a.fields {
		value := in.Get(x.name)
		switch {
		case x.kind == secret:
			f.Secrets = append(f.Secrets, input{Name: x.name, Label: x.label})
			continue
		case x.kind != fixed:
			f.Editable = true
		case value != "":
			given = append(given, x.name, value)
		case x.required:
			x.kind, f.Editable = "", true
		default:
			continue
		}
		f.Inputs = append(f.Inputs, input{x.name, x.label, x.help, value, x.kind, x.choices, x.required})
	}
	f.Action = link("do/"+a.name, given...)
	return f
}

// show renders the confirmation page of a change. After an error it renders the form with the error instead, unless the
// confirmation page asks for a password; then that page is shown again.
func (a *action) show(w http.ResponseWriter, v *visit, in url.Values, c *Change, err error) {
	f, status := a.form(in), http.StatusOK
	if err != nil {
		f.Error, status = sentence(err.Error()), statusOf(err)
	}
	if c != nil && (err == nil || len(f.Secrets) > 0) {
		for _, x := range f.Secrets {
			in.Del(x.Name)
		}
		f.Change, f.Request = c, base64.RawURLEncoding.EncodeToString([]byte(in.Encode()))
	}
	if a.listsBrokers && f.Change == nil {
		f.Brokers = v.brokersToChoose()
	}
	v.render(w, status, &page{Template: "action", Title: a.title, Section: a.section, D: f})
}

// serveForm shows the form, prefilled from the URL. An action without editable fields goes directly to its confirmation
// page.
func (a *action) serveForm(w http.ResponseWriter, v *visit) error {
	if err := v.mayChange(); err != nil {
		return err
	}
	var c *Change
	var err error
	if !a.form(v.query).Editable {
		c, err = a.execute(v, v.query, false)
	}
	a.show(w, v, v.query, c, err)
	return nil
}

// typed returns the value of a field in a submitted form. White space around a name is a slip if the user has typed it,
// whether to create or to delete. A name from a link or from JSON is exact, because "q" and "q " may both exist.
func (f field) typed(value string, link url.Values) string {
	if f.isName || (f.kind == fixed && link.Get(f.name) == "") {
		return strings.TrimSpace(value)
	}
	return strings.ReplaceAll(value, "\r\n", "\n")
}

// servePost handles a submitted form, or the choice on the confirmation page: confirm or edit.
func (a *action) servePost(w http.ResponseWriter, v *visit) error {
	if err := v.mayChange(); err != nil {
		return err
	}
	if err := v.readForm(w, maxFormBytes); err != nil {
		return err
	}
	posted, in := v.r.PostForm, url.Values{}
	for _, f := range a.fields {
		in.Set(f.name, cmp.Or(f.typed(posted.Get(f.name), v.query), v.query.Get(f.name)))
	}
	if posted.Has("request") {
		text, err := base64.RawURLEncoding.DecodeString(posted.Get("request"))
		if err == nil {
			in, err = url.ParseQuery(string(text))
		}
		if err != nil {
			return operations.Invalid("the form cannot be read: %v", err)
		}
	}
	for _, f := range a.fields {
		if f.kind == secret {
			in.Set(f.name, posted.Get(f.name))
		}
	}
	if posted.Has("edit") {
		a.show(w, v, in, nil, nil)
		return nil
	}
	confirmed := posted.Has("request") && posted.Has("confirm")
	c, err := a.execute(v, in, confirmed)
	if err != nil || !confirmed {
		a.show(w, v, in, c, err)
		return nil
	}
	separator := "?"
	if strings.Contains(c.back, "?") {
		separator = "&"
	}
	http.Redirect(w, v.r, c.back+separator+"done="+v.c.notices.add(v.id.Principal, c.Done), http.StatusSeeOther)
	return nil
}

// notices holds the result messages of recent actions. The URL of the page after an action contains only the key of its
// message, so a crafted link cannot inject text into a page.
type notices struct {
	mu   sync.Mutex // guards all fields
	ring [64]notice
	next int
}

type notice struct{ key, principal, text string }

func (n *notices) add(principal, text string) (key string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	key = rand.Text()[:10]
	n.ring[n.next], n.next = notice{key, principal, text}, (n.next+1)%len(n.ring)
	return key
}

func (n *notices) find(key, principal string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, x := range n.ring {
		if x.key == key && x.principal == principal {
			return x.text
		}
	}
	return ""
}

// pairsOf reads lines of NAME=VALUE.
func pairsOf(in url.Values, name string) (pairs [][2]string, err error) {
	for line := range strings.Lines(in.Get(name)) {
		if line = strings.TrimRight(line, "\r\n"); strings.TrimSpace(line) == "" {
			continue
		}
		key, value, ok := strings.Cut(line, "=")
		if !ok || key == "" || len(pairs) == shownHeaders {
			return nil, operations.Invalid("the %s are at most %d lines of NAME=VALUE, not %q", name, shownHeaders, line)
		}
		pairs = append(pairs, [2]string{key, value})
	}
	return pairs, nil
}

// flagsOf returns a flag and its value for each nonempty field. A field has the same name as its flag.
func flagsOf(in url.Values, names ...string) (flags []string) {
	for _, name := range names {
		if value := in.Get(name); value != "" {
			flags = append(flags, "--"+name, value)
		}
	}
	return flags
}

// piped returns a command line that pipes one line into a command.
func piped(line, command string) string {
	return `printf '%s\n' ` + humanize.Shell(line) + " | " + command
}

// isLine reports whether a text passes unchanged through a command that reads lines.
func isLine(text string) bool {
	return text != "" && utf8.ValidString(text) && !strings.ContainsAny(text, "\r\n\x00\ufeff")
}

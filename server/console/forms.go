package console

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// form is the template data of an action.
type form struct {
	Action, Verb    string // Action is the URL that the form posts to
	Danger          bool
	Cancel, Dismiss string // the URL and the label of the link that changes nothing
	Inputs          []input
	Secrets         []input // entered on the confirmation page
	Editable        bool
	Brokers         []operations.Node
	Error           string  // empty if an input has the error
	Check           string  // the URL of the page that shows whether a failed change was made
	Again           string  // why the question is repeated
	Change          *Change // the preview, or nil while the form is being filled in
	// Request is the validated input. It is base64-encoded, because browsers alter line endings and some bytes in field
	// values.
	Request string
	// Ticket and Pinned bind a confirmation to this preview; see confirmations.go.
	Ticket, Pinned string
}

type input struct {
	Name, Label, Help, Value string
	Kind                     fieldKind
	Choices                  []string
	Required                 bool
	Error                    string
}

// form returns the form of an action, filled in with the given values.
func (a *action) form(in url.Values) *form {
	f := &form{Verb: a.verb, Danger: a.danger, Cancel: link(cmp.Or(a.list, a.section), "vhost", in.Get("vhost"))}
	f.Dismiss = cmp.Or(a.dismiss, "Cancel")
	var given []any
	for _, x := range a.fields {
		value := in.Get(x.name)
		switch {
		case x.kind == secret:
			f.Secrets = append(f.Secrets, input{Name: x.name, Label: x.label, Required: !x.mayBeEmpty})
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
		f.Inputs = append(f.Inputs, x.input(value))
	}
	f.Action = link("do/"+a.name, given...)
	return f
}

func (f field) input(value string) input {
	return input{
		Name: f.name, Label: cmp.Or(f.label, sentenceCase(f.name)), Help: f.help, Value: value, Kind: f.kind,
		Choices: f.choices, Required: f.required,
	}
}

func sentenceCase(name string) string { return strings.ToUpper(name[:1]) + name[1:] }

// setError shows an error beside its field, or else above the form.
func (f *form) setError(err error) {
	if unknown, ok := errors.AsType[*unknownOutcome](err); ok {
		f.Check = unknown.page
	}
	wrong, _ := errors.AsType[fieldError](err)
	for i, in := range f.Inputs {
		if in.Name == wrong.field && in.Kind != fixed && f.Change == nil {
			f.Inputs[i].Error = sentence(err.Error())
			return
		}
	}
	f.Error = sentence(err.Error())
}

// question is the state of an action that a page shows.
type question struct {
	in     url.Values
	change *Change // nil if there is no preview
	err    error
	// previous is the ticket of the preview that this one replaces, or nil. why says why it is replaced.
	previous *ticket
	why      string
}

// show renders the confirmation page of a change. After an error it renders the form with the error instead, unless the
// confirmation page asks for a password; then that page is shown again.
func (a *action) show(w http.ResponseWriter, v *visit, q question) {
	f, status := a.form(q.in), http.StatusOK
	if q.change != nil && (q.err == nil || len(f.Secrets) > 0) {
		consent := operations.Ask(q.change.scope)
		if q.previous != nil {
			consent = q.previous.consent.AskAgain(q.change.scope)
		}
		if consent.Open() {
			q.change.Warnings = append(q.change.Warnings, sentence(operations.OpenText))
		}

		for _, x := range f.Secrets {
			q.in.Del(x.Name)
		}
		f.Change, f.Again, f.Pinned = q.change, q.why, v.pinned
		f.Request = base64.RawURLEncoding.EncodeToString([]byte(q.in.Encode()))
		f.Ticket = v.c.tickets.issue(a.ticketDigest(v, f.Request, f.Pinned), consent)
	}
	if q.err != nil {
		status = statusOf(q.err)
		f.setError(q.err)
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
	a.show(w, v, question{in: v.query, change: c, err: err})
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
	switch {
	case posted.Has("edit"):
		a.show(w, v, question{in: in})
	case posted.Has("request") && posted.Has("confirm"):
		return a.confirm(w, v, in)
	default:
		c, err := a.execute(v, in, false)
		a.show(w, v, question{in: in, change: c, err: err})
	}
	return nil
}

// showCorrection renders the parameters of a view as a form, with the error that one of them has caused.
func (w *view) showCorrection(out http.ResponseWriter, v *visit, err error) {
	f := &form{Action: link(w.name)}
	var kept []any
	for _, x := range w.params {
		value := v.query.Get(x.name)
		switch {
		case x.name == "cursor", x.kind == fixed && value == "" && !x.required:
			continue
		case x.kind == fixed && value == "":
			x.kind = ""
		case x.kind == fixed:
			kept = append(kept, x.name, value)
		}
		f.Inputs = append(f.Inputs, x.input(value))
	}
	f.Cancel = link(w.name, kept...)
	f.setError(err)
	v.render(out, http.StatusBadRequest, &page{Template: "correction", Title: w.title, Section: w.section, D: f})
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
			return nil, invalidField(name, "the %s are at most %d lines of NAME=VALUE, not %q",
				name, shownHeaders, line)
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

package console

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

const (
	maxFieldBytes = 4 << 10
	maxAreaBytes  = 1 << 20
	maxFormBytes  = 8 << 20 // areas grow when they are encoded
	actionTime    = time.Minute
	maxPreview    = 200 // rows
)

// action is something that the console changes. A browser fills in its form, is shown the change, and confirms it.
type action struct {
	name    string
	section string // of the navigation
	list    string // the page to which Cancel leads; empty: that of the section
	title   string
	verb    string // on the button that confirms it
	danger  bool   // it loses data, or is hard to undo
	fields  []field
	// prepare checks the input and says what would happen. It changes nothing. It may make values exact: a time that means "an hour ago".
	prepare func(v *visit, in url.Values) (*Change, error)
}

// field is a parameter of a view or of an action.
type field struct {
	name, label, help string
	kind              fieldKind
	choices           []string // if there are any, the value is one of them; without a value the first counts
	descending        []string // of the parameter sort: the choices that start with the largest value
	required          bool
}

type fieldKind string

const (
	area  fieldKind = "area"  // several lines
	fixed fieldKind = "fixed" // the page before has chosen it
	// secret is a password. It is asked for together with the confirmation, so that no page and no address ever contains it.
	secret fieldKind = "secret"
)

// Change is what an action would do, or has done.
type Change struct {
	Says    string     `json:"says"`    // the log has this sentence, so it has no content of records
	Command string     `json:"command"` // does the same in a shell
	Columns []string   `json:"columns,omitempty"`
	Rows    [][]string `json:"rows,omitempty"` // the first 200
	More    int        `json:"more_rows,omitempty"`
	Done    string     `json:"done,omitempty"` // the outcome; empty: this is a preview

	back string // the page that shows the effect
	do   func() (done string, err error)
}

func (c *Change) row(cells ...any) {
	if len(c.Rows) == maxPreview {
		c.More++
		return
	}
	var row []string
	for _, cell := range cells {
		row = append(row, fmt.Sprint(cell))
	}
	c.Rows = append(c.Rows, row)
}

func actions() []*action {
	return slices.Concat(
		topicActions(), partitionActions(), groupActions(), queueActions(), declareActions(), bindingActions(), policyActions(),
		connectionActions(), userActions(), aclActions(), clusterActions(), settingActions(),
	)
}

// checkFields checks what is required, the choices and the sizes.
func checkFields(fields []field, in url.Values) error {
	for _, f := range fields {
		value, limit := in.Get(f.name), maxFieldBytes
		if f.kind == area || f.name == "cursor" {
			limit = maxAreaBytes
		}
		switch {
		case value == "" && f.required:
			return operations.Invalid("the field %s is empty", f.name)
		case len(value) > limit:
			return operations.Invalid("the field %s has more than %s", f.name, words.Bytes(int64(limit)))
		case value != "" && f.choices != nil && !slices.Contains(f.choices, value):
			return operations.Invalid("the field %s is one of %s", f.name, strings.Join(f.choices, ", "))
		}
	}
	return nil
}

// carryOut prepares the action, and with do carries it out. The log gets a line in that case, whatever the outcome.
func (a *action) carryOut(v *visit, in url.Values, do bool) (c *Change, err error) {
	if err := checkFields(a.fields, in); err != nil {
		return nil, err
	}
	for _, f := range a.fields {
		if f.choices != nil && in.Get(f.name) == "" {
			in.Set(f.name, f.choices[0])
		}
	}
	err = v.run(actionTime, func() error {
		if !v.serves() {
			return errStarting
		}
		if c, err = a.prepare(v, in); err != nil || !do {
			return err
		}
		if c.Done, err = c.do(); err != nil {
			v.c.o.Logger.Warn("A change in the console failed", "user", v.id.Principal, "host", v.id.Host, "action", a.name, "what", c.Says, "err", err)
			return err
		}
		v.c.o.Security.Guard.Changed(v.id, "console "+a.name, c.Says)
		return nil
	})
	return c, err
}

// serveJSON takes the fields as an object of strings.
func (a *action) serveJSON(w http.ResponseWriter, v *visit) error {
	if err := v.mayChange(); err != nil {
		return err
	}
	if v.r.Header.Get(ChangeHeader) != "yes" {
		return forbidden("the header %s: yes is missing", ChangeHeader)
	}
	var body map[string]string
	if err := json.NewDecoder(http.MaxBytesReader(w, v.r.Body, maxFormBytes)).Decode(&body); err != nil && !errors.Is(err, io.EOF) {
		return operations.Invalid("the body is an object of JSON whose values are strings: %v", err)
	}
	in := url.Values{}
	for name, value := range body {
		if !slices.ContainsFunc(a.fields, func(f field) bool { return f.name == name }) { // a misspelt field could widen the change
			return operations.Invalid("there is no field %q", name)
		}
		in.Set(name, value)
	}
	preview := v.query.Get("preview")
	if v.query.Has("preview") && preview != "true" && preview != "false" {
		return operations.Invalid("preview is true or false")
	}
	c, err := a.carryOut(v, in, preview != "true")
	if err == nil {
		writeJSON(w, http.StatusOK, c)
	}
	return err
}

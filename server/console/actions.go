package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/plan"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/gateway"
)

const (
	maxFieldBytes = 4 << 10
	maxAreaBytes  = 1 << 20
	maxFormBytes  = 8 << 20 // larger than maxAreaBytes, because form encoding expands the text
	actionTime    = time.Minute
	maxPreview    = 200 // the maximum number of table rows in a preview
)

// action is a change that the console can make. The user fills in its form, sees a preview, and confirms it.
type action struct {
	name    string
	section string // the section of the navigation bar
	list    string // the target of Cancel; by default the section's page
	title   string
	verb    string // the label of the confirmation button
	dismiss string // the label of the link that changes nothing; by default Cancel
	danger  bool   // the action loses data or is hard to undo
	fields  []field
	// listsBrokers adds a table of the brokers to the form.
	listsBrokers bool
	// prepare validates the input and describes what would happen, without changing anything. It may replace relative
	// values in the input, such as "an hour ago", by absolute ones.
	prepare func(v *visit, in url.Values) (*Change, error)
}

// field is a parameter of a view or of an action.
type field struct {
	name, label, help string
	kind              fieldKind
	choices           []string // the allowed values, if any; the first is the default
	descending        []string // for the parameter sort: the choices that sort in descending order
	required          bool
	mayBeEmpty        bool // for a secret, which the confirmation page otherwise requires
	isName            bool // a form ignores white space around the value; see field.typed
}

type fieldKind string

const (
	area  fieldKind = "area"  // a multi-line text area
	fixed fieldKind = "fixed" // not editable; set by the previous page
	// secret is a password. It is entered on the confirmation page, so that no page or URL ever contains it.
	secret fieldKind = "secret"
)

// Change is what an action would do, or has done.
type Change struct {
	Says    string     `json:"says"`    // a description that is also logged, so it must not contain record data
	Command string     `json:"command"` // the equivalent shell command
	Columns []string   `json:"columns,omitempty"`
	Rows    [][]string `json:"rows,omitempty"` // at most maxPreview
	More    int        `json:"more_rows,omitempty"`
	Done    string     `json:"done,omitempty"` // the outcome; empty in a preview

	Warnings []string `json:"warnings,omitempty"`
	// Before and After are the loads of the brokers in a rebalance.
	Before []plan.Load `json:"before,omitempty"`
	After  []plan.Load `json:"after,omitempty"`

	back string // the URL of the page that shows the effect of the change
	do   func() (done string, err error)
	// scope is what a confirmation agrees to. ownScope is true if the action has described it; see dependsOn.
	scope    operations.Scope
	ownScope bool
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

// warn adds a warning, unless it is empty.
func (c *Change) warn(text string) {
	if text != "" {
		c.Warnings = append(c.Warnings, text)
	}
}

func actions() []*action {
	return slices.Concat(
		topicActions(), partitionActions(), groupActions(), queueActions(), declareActions(), bindingActions(), policyActions(),
		connectionActions(), userActions(), aclActions(), clusterActions(), settingActions(),
		backupActions(), restoreActions(), mirrorActions(), copyActions(), schemaActions(),
		shareActions(), roleActions(), vhostActions(), linkActions(), moveActions(),
	)
}

// checkFields checks required fields, allowed values and sizes.
func checkFields(fields []field, in url.Values) error {
	for _, f := range fields {
		value, limit := in.Get(f.name), maxFieldBytes
		if f.kind == area || f.name == "cursor" {
			limit = maxAreaBytes
		}
		switch {
		case value == "" && f.required:
			return invalidField(f.name, "the field %s is empty", f.name)
		case len(value) > limit:
			return invalidField(f.name, "the field %s has more than %s", f.name, humanize.Bytes(int64(limit)))
		case value != "" && f.choices != nil && !slices.Contains(f.choices, value):
			return invalidField(f.name, "the field %s is one of %s", f.name, strings.Join(f.choices, ", "))
		}
	}
	return nil
}

// auditedHere lists the actions for which the console writes the audit line. The others send requests that the brokers
// audit under the user's name.
var auditedHere = []string{"produce", "copy-message", "publish", "reset-offsets", "rebalance", "stop-rebalance"}

// execute prepares the action, and applies it if the argument `do` is true. An applied action is logged whether it
// succeeds or fails.
func (a *action) execute(v *visit, in url.Values, do bool) (c *Change, err error) {
	if err := checkFields(a.fields, in); err != nil {
		return nil, err
	}
	for _, f := range a.fields {
		if f.choices != nil && in.Get(f.name) == "" {
			in.Set(f.name, f.choices[0])
		}
	}
	if err := v.confine("do/"+a.name, a.fields, in); err != nil {
		return nil, err
	}
	err = v.run(actionTime, func() error {
		if !v.serves() {
			return errStarting
		}
		if right, known := v.needs("do/"+a.name, in); known && !do {
			if err := v.require(a.name, right); err != nil {
				return err
			}
		}
		if c, err = a.prepare(v, in); err != nil {
			return err
		}

		c.completeScope(v, in)
		switch {
		case !do:
			return nil
		case v.consent != nil && !v.consent.Covers(c.scope):
			return errOutdated
		}

		if c.Done, err = c.do(); err != nil {
			v.c.o.Logger.Warn("A change in the console failed", "user", v.id.Principal, "host", v.id.Host, "action", a.name, "what", c.Says, "err", err)
			return withOutcome(err, c.back)
		}
		if slices.Contains(auditedHere, a.name) {
			v.c.o.Security.Guard.Changed(v.id, "console "+a.name, c.Says)
		}
		return nil
	})
	if isBrokersRefusal(err) && v.serves() {
		err = gateway.BlameIsolation(v.r.Context(), v.c.o.Node(), err)
	}
	return c, err
}

// isBrokersRefusal reports whether a broker has answered a Kafka request with an error that blames the request.
func isBrokersRefusal(err error) bool {
	// statusOf gives this status to every error of the Kafka client that it does not know.
	_, isOwn := errors.AsType[*statusError](err)
	return err != nil && !isOwn && !errors.Is(err, errOutdated) && statusOf(err) == http.StatusConflict
}

// unknownOutcome is the failure of a change that may have taken effect all the same.
type unknownOutcome struct {
	cause error
	page  string // the URL of the page that would show the effect
}

func (e *unknownOutcome) Unwrap() error { return e.cause }

func (e *unknownOutcome) Error() string {
	cause := strings.ReplaceAll(e.cause.Error(), context.DeadlineExceeded.Error(), "no answer came in time")
	return "the outcome is unknown (" + cause + "). The change may have been made, or may still be made. Check the " +
		"current state before you repeat it"
}

// withOutcome marks an error after which the outcome of a change is unknown.
func withOutcome(err error, page string) error {
	_, lost := errors.AsType[*api.TransportError](err)
	if lost || statusOf(err) >= http.StatusInternalServerError {
		return &unknownOutcome{err, page}
	}
	return err
}

// serveJSON runs the action with a JSON object of strings as its input.
func (a *action) serveJSON(w http.ResponseWriter, v *visit) error {
	if err := v.mayChange(); err != nil {
		return err
	}
	if v.r.Header.Get(ChangeHeader) != "yes" {
		return forbidden("the header %s: yes is missing", ChangeHeader)
	}
	var body map[string]string
	if err := json.NewDecoder(http.MaxBytesReader(w, v.r.Body, maxFormBytes)).Decode(&body); err != nil && !errors.Is(err, io.EOF) {
		return operations.Invalid("the body must be a JSON object whose values are strings: %v", err)
	}
	in := url.Values{}
	for name, value := range body {
		// Reject unknown fields. If a misspelled field were ignored, the action could affect more than the user
		// intended.
		if !slices.ContainsFunc(a.fields, func(f field) bool { return f.name == name }) {
			return operations.Invalid("there is no field %q", name)
		}
		in.Set(name, value)
	}
	preview := v.query.Get("preview")
	if v.query.Has("preview") && preview != "true" && preview != "false" {
		return operations.Invalid("preview is true or false")
	}
	c, err := a.execute(v, in, preview != "true")
	if err == nil {
		writeJSON(w, http.StatusOK, c)
	}
	return err
}

package console

// This file has the page and the actions for a mirror of RabbitMQ, which the API calls a move.

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// RabbitMQMirror is the status of a move, with one page of its queues.
type RabbitMQMirror struct {
	Paging
	Status   api.Move `json:"status"`
	Progress string   `json:"progress"`
	Verdict  string   `json:"verdict,omitempty"` // set if the move is complete
}

func readMove(v *visit) (*RabbitMQMirror, error) {
	m, err := v.move(v.query.Get("mirror"))
	if err != nil {
		return nil, err
	}
	out := &RabbitMQMirror{Status: *m, Progress: operations.MoveProgress(m), Verdict: operations.MoveVerdict(m)}
	out.Status.Clients = m.Clients[:min(len(m.Clients), rowsPerPage)]
	out.Status.Queues, out.Paging, err = pageOf(v, m.Queues, rowsPerPage)
	return out, err
}

func (v *visit) move(name string) (*api.Move, error) {
	m, err := v.adm.API().Move(v.ctx, name)
	if api.HasStatus(err, http.StatusNotFound) {
		err = operations.Missing("there is no mirror %s of RabbitMQ", humanize.Name(name))
	}
	return m, err
}

func moveActions() []*action {
	return []*action{
		{
			name: "create-rabbitmq-mirror", section: "queues", list: "links", title: "Move in from RabbitMQ",
			verb: "Move", prepare: createMove,
			fields: []field{
				{name: "mirror", label: "Name", required: true, isName: true, help: "One with this name is replaced."},
				{
					name: "from", label: "Source", required: true,
					help: "amqp://USER@HOST:PORT, for a user with the tag administrator. " +
						"The next page asks for the password.",
				},
				{name: "management", label: "Management API", help: "By default, http://HOST:15672."},
				{name: "from-vhost", label: "Virtual host of the source", help: "By default, all."},
				{name: "into-vhost", label: "Virtual host in this cluster", help: "By default, one of the same name."},
				{name: "queues", label: "Queues", help: "Regular expressions, separated by commas. By default, all."},
				{name: "exclude-queues", label: "Except for"},
				{
					name: "changes", label: "If existing users or queues would change",
					choices: []string{"stop", "continue"},
					help:    "The source's definitions can replace a password, or set a limit that removes messages.",
				},
				{name: "password", label: "Password", kind: secret},
			},
		},
		{
			name: "control-rabbitmq-mirror", section: "queues", list: "links", title: "Pause, resume or undo a mirror",
			verb: "Continue", prepare: controlMove,
			fields: []field{mirrorParam, {
				name: "action", label: "Action", kind: fixed,
				choices: []string{api.PauseLinks, api.ResumeLinks, api.MoveBackAction},
			}},
		},
		{
			name: "delete-rabbitmq-mirror", section: "queues", list: "links", title: "Delete a mirror of RabbitMQ",
			verb: "Delete", danger: true, prepare: deleteMove, fields: []field{mirrorParam},
		},
	}
}

// sourceWithoutPassword matches a list of URIs, each of which has only a user, a host and perhaps a query.
var sourceWithoutPassword = regexp.MustCompile(`^(amqps?://[^:@/,]+@[^@,]+(, *|$))+$`)

// createMove cannot show what the source has, because the password is entered only after the preview.
func createMove(v *visit, in url.Values) (*Change, error) {
	name, err := nameOf(in, "mirror")
	if err != nil {
		return nil, err
	}
	from := strings.TrimSpace(in.Get("from"))
	if !sourceWithoutPassword.MatchString(from) {
		return nil, invalidField("from",
			"the source has the form amqp://USER@HOST:PORT; the next page asks for the password")
	}

	var flags []string
	for _, flag := range []string{"management", "from-vhost", "into-vhost", "queues", "exclude-queues"} {
		if value := in.Get(flag); value != "" {
			flags = append(flags, "--"+flag, value)
		}
	}
	flags = append(flags, "--from", withPassword(from, "PASSWORD"))
	m := api.NewMove{
		From: withPassword(from, in.Get("password")), Management: in.Get("management"),
		FromVHost: in.Get("from-vhost"), IntoVHost: in.Get("into-vhost"), Queues: in.Get("queues"),
		ExcludeQueues: in.Get("exclude-queues"), Consent: in.Get("changes") == "continue",
	}
	return &Change{
		Says:     fmt.Sprintf("Import the definitions of %s, and move its messages into this cluster.", from),
		Warnings: []string{"The messages leave the source. With --dry-run, the command shows what is not copied."},
		Command:  v.command("mirror create", []string{name}, flags...),
		back:     link("rabbitmq-mirror", "mirror", name),
		do: func() (string, error) {
			report, err := v.adm.API().CreateMove(v.ctx, name, m)
			if err != nil {
				return "", err
			}
			done := "Moving " + operations.MoveContents(report) + "."
			if len(report.NotTaken) > 0 {
				done += " Not carried over: " + humanize.List(report.NotTaken, maxPreview) + "."
			}
			return done, nil
		},
	}, nil
}

func controlMove(v *visit, in url.Values) (*Change, error) {
	name, action := in.Get("mirror"), cmp.Or(in.Get("action"), api.PauseLinks)
	c := &Change{
		Says:    fmt.Sprintf("%s the mirror %s.", strings.ToUpper(action[:1])+action[1:], humanize.Name(name)),
		Command: v.command("mirror "+action, []string{name}),
		back:    link("rabbitmq-mirror", "mirror", name),
		do: func() (string, error) {
			return "The mirror " + humanize.Name(name) + " was changed.", v.adm.API().ControlMove(v.ctx, name, action)
		},
	}
	if action == api.MoveBackAction {
		c.Says = fmt.Sprintf("Undo the mirror %s: %s.", humanize.Name(name), operations.MoveBackEffect)
		c.Command = v.command("mirror cancel", []string{name})
	}
	_, err := v.move(name)
	return c, err
}

func deleteMove(v *visit, in url.Values) (*Change, error) {
	m, err := v.move(in.Get("mirror"))
	if err != nil {
		return nil, err
	}
	c := &Change{
		Says:    fmt.Sprintf("Delete the mirror %s. The queues stay at both ends.", humanize.Name(m.Name)),
		Command: v.command("mirror delete", []string{m.Name}),
		back:    link("links"),
		do: func() (string, error) {
			return "The mirror " + humanize.Name(m.Name) + " was deleted.", v.adm.API().DeleteMove(v.ctx, m.Name)
		},
	}
	if m.State != api.MoveComplete {
		c.Warnings = []string{sentence(operations.MoveDeletionEffect)}
	}
	return c, nil
}

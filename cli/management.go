package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/operations"
)

// Commands for queues, exchanges and virtual hosts use the broker's management API, which is RabbitMQ's: /api/... of the operator's API.

// managementFlags are those of a command that uses the management API, before the command's own.
func managementFlags(own ...cli.Flag) []cli.Flag { return operatorFlags(append(own, vhostFlag())...) }

// refusal is an error that the management API answers with.
type refusal struct {
	Reason   string   `json:"reason"`
	NotTaken []string `json:"not_taken"` // of an import
	status   int
}

func (r *refusal) Error() string { return r.Reason }

// manage calls the management API. body and out may be nil. It returns the status of the answer.
func (o operator) manage(ctx context.Context, method, path string, body, out any) (status int, err error) {
	ctx, cancel := context.WithTimeout(ctx, operatorTimeout)
	defer cancel()
	var content io.Reader
	if body != nil {
		b, err := json.Marshal(body)
		if err != nil {
			return 0, err
		}
		content = bytes.NewReader(b)
	}
	request, err := http.NewRequestWithContext(ctx, method, o.root+path, content)
	if err != nil {
		return 0, err
	}
	response, err := o.http.Do(request)
	if errors.Is(err, operations.ErrNoOperator) {
		return 0, operations.ErrNoOperator
	}
	if err != nil {
		return 0, o.unreachable(err)
	}
	defer func() { _ = response.Body.Close() }()
	answer, err := io.ReadAll(io.LimitReader(response.Body, maxAnswerBytes))
	if err != nil {
		return 0, errorf(exitUnreachable, "%s%s: %w", o.root, path, err)
	}
	if response.StatusCode >= http.StatusMultipleChoices {
		return 0, refusedBy(response.StatusCode, answer)
	}
	if out != nil && response.StatusCode != http.StatusNoContent {
		if err := json.Unmarshal(answer, out); err != nil {
			return 0, fmt.Errorf("%s%s: %w", o.root, path, err)
		}
	}
	return response.StatusCode, nil
}

func refusedBy(status int, answer []byte) error {
	r := &refusal{status: status}
	if json.Unmarshal(answer, r) != nil || r.Reason == "" {
		if status == http.StatusNotFound {
			return errorf(exitFailed, "the broker does not know this request: it is of a version without queues")
		}
		r.Reason = cmp.Or(strings.TrimSpace(string(answer)), http.StatusText(status))
	}
	if status == http.StatusNotFound {
		return withCode(exitNotFound, r)
	}
	return withCode(codeOfStatus(status), r)
}

// manage is one call of the management API at --http or --brokers.
func manage(c *cli.Context, method, path string, body, out any) (status int, err error) {
	err = withOperator(c, func(o operator) error {
		status, err = o.manage(c.Context, method, path, body, out)
		return err
	})
	return status, err
}

// replaceNotFound replaces the answer "not found" by what is missing and which command shows what there is.
func replaceNotFound(err error, what string) error {
	if r, ok := errors.AsType[*refusal](err); ok && r.status == http.StatusNotFound && r.Reason == "Not Found" {
		return errorf(exitNotFound, "%s", what)
	}
	return err
}

func noQueue(c *cli.Context, name string) string {
	return fmt.Sprintf("there is no queue %s in virtual host %s; balsa queue list shows those that exist", name, c.String("vhost"))
}

func noExchange(c *cli.Context, name string) string {
	return fmt.Sprintf("there is no exchange %s in virtual host %s; balsa exchange list shows those that exist", name, c.String("vhost"))
}

func argumentFlag(usage string) cli.Flag {
	return &cli.StringSliceFlag{Name: "argument", Aliases: []string{"a"}, KeepSpace: true, Usage: usage}
}

// amqpArguments reads the values of --argument. A value that is a number, true or false in JSON is sent as such, everything else as text.
func amqpArguments(c *cli.Context) (map[string]any, error) {
	pairs, err := keyValues("argument", c.StringSlice("argument"))
	arguments := map[string]any{}
	for _, kv := range pairs {
		d := json.NewDecoder(strings.NewReader(kv[1]))
		d.UseNumber()
		var v any
		if d.Decode(&v) != nil || d.More() {
			v = kv[1]
		}
		switch v.(type) {
		case json.Number, bool:
		default:
			v = kv[1]
		}
		arguments[kv[0]] = v
	}
	return arguments, err
}

// withNoEffect adds the names of the arguments that have no effect to the result of argumentsText.
func withNoEffect(text string, names []string) string {
	if len(names) == 0 {
		return text
	}
	return text + " (no effect: " + strings.Join(names, ", ") + ")"
}

// argumentsText shows arguments in one line.
func argumentsText(arguments map[string]any) string {
	var parts []string
	for _, name := range sortedKeys(arguments) {
		value := arguments[name]
		if number, ok := value.(float64); ok { // %v would print 3.6e+09
			value = strconv.FormatFloat(number, 'f', -1, 64)
		}
		parts = append(parts, fmt.Sprintf("%s=%v", name, value))
	}
	if len(parts) == 0 {
		return "-"
	}
	return strings.Join(parts, " ")
}

// eachNamed does something for each argument of the command, and prints what was done.
func eachNamed(c *cli.Context, what string, do func(name string) (done string, err error)) error {
	names, err := arguments(c, 1, -1, what)
	if err != nil {
		return err
	}
	type result struct {
		Name   string `json:"name"`
		Status string `json:"status"`
	}
	results := []result{}
	var failures []error
	for _, name := range names {
		done, err := do(name)
		if err != nil {
			failures = append(failures, err)
			continue
		}
		results = append(results, result{name, done})
	}
	return errors.Join(append(failures, showLines(c, results, func(r result) string { return r.Name + ": " + r.Status }))...)
}

package console

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/filter"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func queueActions() []*action {
	return []*action{
		{
			name: "publish", section: "queues", title: "Publish a message", verb: "Publish", prepare: publish,
			fields: []field{
				vhostParam,
				{name: "exchange", label: "Exchange", help: "Empty: the default exchange, which sends to the queue that the routing key names."},
				{name: "key", label: "Routing key"},
				{name: "body", label: "Body", kind: area},
				{name: "headers", label: "Headers", kind: area, help: "One NAME=VALUE in each line. " + typesHelp},
				{name: "content-type", label: "Content type", help: "Such as application/json."},
			},
		},
		{
			name: "redrive", section: "queues", title: "Move dead letters back", verb: "Move back", prepare: redrive,
			fields: []field{
				queueParam, vhostParam,
				{name: "from", label: "Only those of the queue", kind: fixed},
				{name: "count", label: "At most", help: "The oldest first. Empty: all."},
				{name: "where", label: "Only where", help: "A condition on headers and properties, such as region = 'eu'."},
				{name: "to", label: "To the queue", help: "Empty: each message returns to its original queue."},
			},
		},
	}
}

func vhostFlags(vhost string) []string {
	if vhost == "/" {
		return nil
	}
	return []string{"--vhost", vhost}
}

func publish(v *visit, in url.Values) (*Change, error) {
	vhost, exchange, key, body := vhostOf(in), in.Get("exchange"), in.Get("key"), in.Get("body")
	pairs, err := trimmedPairsOf(in, "headers")
	if err != nil {
		return nil, err
	}
	c := &Change{Says: fmt.Sprintf("Publish a message of %s to ", humanize.Bytes(int64(len(body))))}
	var operands []string
	flags := append(vhostFlags(vhost), flagsOf(in, "content-type")...)
	switch {
	case exchange != "":
		c.Says += fmt.Sprintf("the exchange %s with the routing key %s.", humanize.Name(exchange), humanize.Name(key))
		c.back, operands, flags = link("queues", "vhost", vhost), []string{exchange}, append(flags, flagsOf(in, "key")...)
	case key == "":
		return nil, invalidField("key", "name an exchange, or a queue as the routing key")
	default:
		c.Says += "the queue " + humanize.Name(key) + "."
		c.back, flags = link("queue", "vhost", vhost, "queue", key), append(flags, "--queue", key)
	}
	headers, onlyText := operations.Arguments(pairs), true
	for _, h := range pairs {
		text, isText := headers[h[0]].(string)
		flags = append(flags, "--header", h[0]+"="+text)
		onlyText = onlyText && isText
	}
	path := api.Path("exchanges", vhost, cmp.Or(exchange, "amq.default"), "publish")
	request := map[string]any{
		"routing_key": key, "payload": base64.StdEncoding.EncodeToString([]byte(body)), "payload_encoding": "base64",
		"properties": map[string]any{"delivery_mode": 2, "headers": headers, "content_type": in.Get("content-type")},
	}
	c.Command = piped(body, v.command("publish", operands, flags...))
	if !isLine(body) || !onlyText { // balsa publish sends each line as a message, and each header as text
		c.Command = "curl --data " + humanize.Shell(jsonText(request)) + " " + humanize.Shell(v.origin()+path)
	}
	c.do = func() (string, error) {
		var answer struct{ Routed bool }
		if _, err := v.adm.API().Do(v.ctx, http.MethodPost, path, request, &answer); err != nil {
			return "", missingIn(err, vhost, "exchange", exchange)
		}
		if !answer.Routed {
			return "", errors.New("no queue takes a message with this routing key, so it was dropped")
		}
		return "The message was published.", nil
	}
	return c, nil
}

func redrive(v *visit, in url.Values) (*Change, error) {
	vhost, name := vhostOf(in), in.Get("queue")
	count, err := number(in, "count", 0, 1, math.MaxInt64)
	if err != nil {
		return nil, err
	}

	// Several queues can share a dead-letter queue, so the origin becomes part of the condition.
	where, whose := in.Get("where"), ""
	if from := in.Get("from"); from != "" {
		where, whose = originCondition(from), " of "+humanize.Name(from)
		if own := in.Get("where"); own != "" {
			// Only a condition that is complete in itself stays inside the parentheses.
			if _, err := filter.SQL(own); err != nil {
				return nil, invalidField("where", "the condition is not understood: %v", err)
			}
			where += " AND (" + own + ")"
		}
	}
	selection := url.Values{"count": in["count"], "where": {where}, "to": in["to"]}
	flags := append(vhostFlags(vhost), flagsOf(selection, "count", "where", "to")...)

	request := api.RedriveRequest{Where: where, To: in.Get("to")}
	would, err := pin(v, func() (api.RedriveResult, error) {
		trial := request
		trial.DryRun = true
		all, err := operations.Redrive(v.ctx, v.adm.API(), vhost, name, count, trial, func(int64) {})
		return all, missingIn(err, vhost, "queue", name)
	})
	if err != nil {
		return nil, err
	}
	c := &Change{
		Says: fmt.Sprintf("Move %s%s out of the queue %s.",
			humanize.Plural(int(would.Moved), "dead letter"), whose, humanize.Name(name)),
		Command: v.command("queue redrive", []string{name}, flags...), Columns: []string{"Messages", "Moved"},
		back: link("queue", "vhost", vhost, "queue", cmp.Or(in.Get("from"), name)),
	}
	for _, target := range slices.Sorted(maps.Keys(would.Targets)) {
		c.row(would.Targets[target], "to the queue "+humanize.Name(target))
	}
	for _, left := range would.Left {
		c.row(left.Count, "nowhere: "+leftReason(left))
	}
	c.do = func() (string, error) {
		if would.Moved == 0 { // A count of 0 would mean all.
			return redriveOutcome(would), nil
		}
		return v.beginRedrive(&Redrive{Queue: name, Total: would.Moved, vhost: vhost, origin: in.Get("from")}, request)
	}
	return c, nil
}

// leftReason explains why messages were not moved. It names the form's field instead of the command's flag.
func leftReason(l api.Left) string {
	const field = `the field "To the queue"`
	return strings.NewReplacer("--to TOPIC", "a topic in "+field, "--to", field).Replace(operations.LeftReason(l))
}

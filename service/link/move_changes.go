package link

// This file turns the requests about a move into changes of the metadata, as changes.go does for shovels.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/client/amqpclient"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/link/definition"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// maxMovedQueues limits the queues of one move. Each has a connection to the source.
const maxMovedQueues = 10_000

// Survey is what a new move has found at its source.
type Survey struct {
	api.MoveSelection
	Source string
	// Definitions is the source's export, with all its virtual hosts.
	Definitions map[string]json.RawMessage
	Queues      []meta.MovedQueue
	Messages    int64
	Notes       []string

	request Request
}

// Survey checks a request for a move, and reads the source. It changes nothing at either end.
func (s *Service) Survey(ctx context.Context, name string, n api.NewMove, by auth.Identity) (*Survey, error) {
	// A member moves one virtual host into its home.
	if by.IsMember() {
		if home := by.Home(); n.IntoVHost != "" && n.IntoVHost != home && n.IntoVHost != meta.DefaultVHost {
			return nil, refusal.Errorf(refusal.Denied, "a team can move queues only into its own vhost")
		}
		n.FromVHost, n.IntoVHost = cmp.Or(n.FromVHost, meta.DefaultVHost), by.Home()
	}

	// Validate before anything is dialed.
	stored := definition.StoredMove{
		URIs: splitList(n.From), Management: splitList(n.Management), MoveSelection: n.MoveSelection,
	}
	value, _ := json.Marshal(stored) // cannot fail
	v := &Survey{MoveSelection: n.MoveSelection}
	v.request = Request{Key: meta.MoveKey(by.Home(), name), Value: value, By: by, Paused: new(false)}
	d, err := v.check(s.node.Image())
	if err != nil {
		return nil, err
	}

	if err := s.survey(ctx, v, d.Move); err != nil {
		return nil, refusal.Errorf(refusal.Invalid, "the source cannot be moved: %v", err)
	}
	return v, nil
}

func splitList(text string) (list []string) {
	for part := range strings.SplitSeq(text, ",") {
		if part = strings.TrimSpace(part); part != "" {
			list = append(list, part)
		}
	}
	return list
}

// check returns the valid definition of the move.
func (v *Survey) check(img *meta.Image) (*definition.Definition, error) {
	key := v.request.Key
	if err := img.NeedsLevel(meta.GrowthLevel, "Mirrors of RabbitMQ"); err != nil {
		return nil, refusal.Of(err)
	}
	if key.VHost == meta.DefaultVHost && img.Mirror(key.Name) != nil {
		return nil, refusal.Errorf(refusal.Invalid, "a mirror of Kafka or Balsa has the name '%s'", key.Name)
	}

	// A stored password must not reach another management API, so the request needs its own.
	if _, err := definition.Parse(key.Component, v.request.Value, definition.Options{}); err != nil {
		return nil, invalid(err)
	}
	if strings.Contains(string(v.request.Value), definition.Hidden+"@") {
		return nil, invalid(errors.New("give the password of the source in place of " + definition.Hidden))
	}
	_, d, err := Set(img, v.request)
	return d, err
}

// survey reads the definitions and the queues of the source.
func (s *Service) survey(ctx context.Context, v *Survey, m *definition.Move) error {
	source := sourceAPI{m, s.o.Dial}
	var overview struct {
		Cluster string `json:"cluster_name"`
		Product string `json:"product_name"`
		Version string `json:"product_version"`
	}
	if err := source.get(ctx, "overview", &overview); err != nil {
		return err
	}
	v.Source = fmt.Sprintf("%s %s (%s)", overview.Product, overview.Version, overview.Cluster)
	if overview.Cluster == s.node.Image().ClusterName() && cmp.Or(m.IntoVHost, m.FromVHost) == m.FromVHost {
		return errors.New("it has this cluster's name, so each queue would be moved into itself")
	}
	if err := source.get(ctx, "definitions", &v.Definitions); err != nil {
		return err
	}
	var vhosts []struct{ Name string }
	_ = json.Unmarshal(v.Definitions["vhosts"], &vhosts) // without the list, no virtual host is found
	if m.FromVHost != "" && !slices.Contains(vhosts, struct{ Name string }{m.FromVHost}) {
		return fmt.Errorf("it has no virtual host '%s'", m.FromVHost)
	}

	queues, err := source.queues(ctx)
	if err != nil {
		return err
	}
	if err := v.selectQueues(m, queues); err != nil {
		return err
	}

	// The links need a login in each virtual host, and must reach the broker that was surveyed.
	used := map[string]bool{}
	for _, q := range v.Queues {
		used[q.From] = true
	}
	for _, vhost := range slices.Sorted(maps.Keys(used)) {
		if err := s.checkLogin(ctx, v.request.Key, m.NodesIn(vhost), overview.Cluster); err != nil {
			return err
		}
	}
	return nil
}

func (v *Survey) selectQueues(m *definition.Move, queues []sourceQueue) error {
	for _, q := range queues {
		switch {
		case !m.Selects(q.Name) || q.Exclusive:
		case q.belongsToClients():
			v.Notes = append(v.Notes, fmt.Sprintf("queues %s in vhost %s: it is deleted with its last consumer, so "+
				"its messages are not moved", q.Name, q.VHost))
		default:
			v.Queues = append(v.Queues, meta.MovedQueue{
				Move: v.request.Key.Name, From: q.VHost, To: cmp.Or(m.IntoVHost, q.VHost), Name: q.Name,
				Stream: q.isStream(),
			})
			v.Messages += *cmp.Or(q.Messages, new(int64))
		}
	}

	switch {
	case len(v.Queues) > maxMovedQueues:
		return fmt.Errorf("it has %d queues, and a mirror moves up to %d; select fewer", len(v.Queues), maxMovedQueues)
	case len(v.Queues) == 0 && m.Queues != "":
		return fmt.Errorf("none of its queues matches %q", m.Queues)
	}
	return nil
}

// checkLogin connects to the first node that answers.
func (s *Service) checkLogin(
	ctx context.Context, key meta.ParameterKey, nodes []*definition.URI, cluster string,
) error {
	id := moveLinkID(key, meta.MovedQueue{})
	e := &endpoint{s: s, link: &spec{id: id, cluster: s.node.Image().ClusterName()}, uris: nodes}
	var failure error
	for range nodes {
		client, err := e.connect(ctx, amqpclient.Options{})
		if err != nil {
			failure = fmt.Errorf("%s: %w", e.uri().Shown, err)
			e.tryNext()
			continue
		}
		closeClient(client)
		if client.ClusterName() != cluster {
			return fmt.Errorf("%s belongs to the cluster '%s', but the management API to '%s'", e.uri().Shown,
				client.ClusterName(), cluster)
		}
		return nil
	}
	return failure
}

// Changes returns the changes that store the move with the queues in v.Queues, and make it run.
func (v *Survey) Changes(img *meta.Image) ([]meta.Parameter, error) {
	changes, _, err := Set(img, v.request)
	if err == nil && len(changes) == 0 {
		changes, err = Control(img, v.request.Key, v.request.By, api.ResumeLinks)
	}

	// Remember the queues that an earlier selection has filled.
	queues, selected := slices.Clone(v.Queues), map[meta.QueueName]bool{}
	for _, q := range queues {
		selected[meta.QueueName{VHost: q.To, Name: q.Name}] = true
	}
	for _, q := range img.Parameters.MovedQueues()[v.request.Key] {
		if !selected[meta.QueueName{VHost: q.To, Name: q.Name}] && img.Queue(q.To, q.Name) != nil {
			q.Dropped = true
			queues = append(queues, q)
		}
	}
	return append(changes, replaceMovedQueues(img, v.request.Key, queues)...), err
}

// replaceMovedQueues returns the changes after which a move has exactly the given queues.
func replaceMovedQueues(img *meta.Image, key meta.ParameterKey, queues []meta.MovedQueue) (changes []meta.Parameter) {
	old := map[meta.MovedQueue]bool{}
	for _, q := range img.Parameters.MovedQueues()[key] {
		old[q] = true
	}
	for _, q := range queues {
		if !old[q] {
			changes = append(changes, q.Parameter(key.VHost))
		}
		delete(old, q)
	}
	for q := range old {
		changes = append(changes, meta.Parameter{ParameterKey: q.Parameter(key.VHost).ParameterKey})
	}
	return changes
}

// MoveBack returns the changes that make a move return its messages to the source. A paused move is resumed.
func MoveBack(img *meta.Image, key meta.ParameterKey, by auth.Identity) ([]meta.Parameter, error) {
	var stored definition.StoredMove
	if err := json.Unmarshal([]byte(img.Parameters.Get(key)), &stored); err != nil {
		return nil, invalid(err)
	}
	if stored.Back {
		return Control(img, key, by, api.ResumeLinks)
	}

	stored.Back = true
	value, _ := json.Marshal(stored) // cannot fail
	changes, _, err := Set(img, Request{Key: key, Value: value, By: by, Paused: new(false)})
	return changes, err
}

package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/textfile"
	"github.com/balsa-broker/balsa/server/admin/management"
	"github.com/balsa-broker/balsa/service/queue"
)

const (
	// startupHeadStart is how long the client ports stay closed for the startup objects, so that no client creates one
	// of them with other properties. It is limited because the broker may already lead partitions.
	startupHeadStart = 5 * time.Second
	definitionsSize  = 64 << 20 // limit on the file size
)

// Account is an administrator and a list of virtual hosts. Either may be empty. The user is set only when its
// name or password differs from that of the previous start. A new name deletes the user of the former one.
type Account struct {
	User, Password string
	VHosts         []string
}

// startupObjects are the topics, queues and definitions that the configuration tells a starting broker to create.
type startupObjects struct {
	topics      []config.StartupTopic
	queues      []string
	file        string
	definitions management.Definitions
}

// readStartupObjects reads and validates the objects, as far as that is possible without the cluster.
func readStartupObjects(b *config.Broker) (startupObjects, error) {
	o := startupObjects{topics: b.StartupTopics(), queues: b.StartupQueues(), file: b.DefinitionsFile()}
	seen := map[string]bool{}
	for i, t := range o.topics {
		err := meta.ValidateName(t.Name)
		switch {
		case meta.IsInternalTopic(t.Name):
			err = errors.New("this is an internal topic")
		case i > 0 && o.topics[i-1].Configs != nil && t.Partitions < 0 && (t.Name == "delete" || t.Name == "compact"):
			err = errors.New("a topic in this list can have only one cleanup policy, because commas separate topics")
		case seen[t.Name]:
			err = errors.New("the topic is listed twice")
		}
		if err != nil {
			return o, startupError(config.CreateTopics, t.Name, err)
		}
		seen[t.Name] = true
	}
	for _, name := range o.queues {
		switch {
		case seen[name]:
			return o, startupError(config.CreateQueues, name, errors.New("the name is also listed as a topic"))
		case strings.Trim(name, `"'`) != name: // `docker run --env-file` keeps quotes
			return o, startupError(config.CreateQueues, name, errors.New("remove the quotes from the value"))
		}
	}
	if o.file == "" {
		return o, nil
	}
	content, err := readFile(o.file, definitionsSize)
	if err == nil {
		content, err = textfile.Document(content)
	}
	if err == nil {
		o.definitions, err = management.ParseDefinitions(content)
	}
	if err != nil {
		return o, startupError(config.DefinitionsFile, o.file, err)
	}
	return o, nil
}

func startupError(setting, value string, err error) error {
	problem := fmt.Sprintf("%.4000s", strings.TrimPrefix(err.Error(), "cluster: "))
	return &SettingError{Flag: "set", Value: setting + "=" + value, Problem: problem}
}

// provisioner creates the startup objects. All brokers of a cluster may do so at the same time.
type provisioner struct {
	objects startupObjects
	account Account
	node    *cluster.Node
	queues  *queue.Service
	api     *management.API
	log     *slog.Logger

	failure atomic.Pointer[error] // of the last attempt
	done    chan struct{}         // closed when all objects exist
}

// start begins to create the objects, and waits for them up to startupHeadStart. It calls fail if it gives up.
func (p *provisioner) start(ctx context.Context, fail func(error)) {
	go func() {
		if err := p.run(ctx); err == nil {
			close(p.done)
		} else if ctx.Err() == nil {
			fail(err)
		}
	}()
	select {
	case <-p.done:
	case <-ctx.Done():
	case <-time.After(startupHeadStart):
	}
}

// pending returns nil once all objects exist, and else the reason why they do not.
func (p *provisioner) pending() error {
	select {
	case <-p.done:
		return nil
	default:
	}
	if failure := p.failure.Load(); failure != nil {
		return fmt.Errorf("%w: %w", api.ErrStarting, *failure)
	}
	return api.ErrStarting
}

// run returns when all objects exist. A broker that runs alone gives up at the first failure. In a cluster, the cause
// may be a broker that is down, so run keeps trying.
func (p *provisioner) run(ctx context.Context) error {
	began, logged := time.Now(), ""
	for pause := (retry.Backoff{Min: 50 * time.Millisecond, Max: 5 * time.Second}); ; {
		err := p.create(ctx)
		if err == nil || p.alone() {
			return err
		}
		if e, ok := errors.AsType[*SettingError](err); ok {
			err = fmt.Errorf("%s: %s", e.Value, e.Problem) // the setting may not come from a flag
		}
		p.failure.Store(&err)
		if err := pause.Wait(ctx); err != nil {
			return err
		}
		if time.Since(began) > startupHeadStart && err.Error() != logged {
			p.log.Warn("the broker is not ready until it has created the configured topics and queues", "err", err)
			logged = err.Error()
		}
	}
}

func (p *provisioner) alone() bool {
	c := p.node.Config()
	return c.BootstrapExpect() == 1 && len(c.Join()) == 0 && len(p.node.Image().Brokers) == 1
}

// create makes one attempt. The file comes before the queues, because it may give one of them arguments.
func (p *provisioner) create(ctx context.Context) error {
	if err := p.api.LoadAccount(ctx, p.account.User, p.account.Password, p.account.VHosts); err != nil {
		return err
	}
	if err := p.createTopics(ctx); err != nil {
		return err
	}
	if err := p.importFile(ctx); err != nil {
		return startupError(config.DefinitionsFile, p.objects.file, err)
	}
	for _, name := range p.objects.queues {
		if t := p.node.Image().Queue(meta.DefaultVHost, name); t != nil && t.Queue != nil {
			continue
		}
		_, err := p.queues.DeclareQueue(ctx, queue.Declare{VHost: meta.DefaultVHost, Name: name, Durable: true})
		if err != nil {
			return startupError(config.CreateQueues, name, err)
		}
		p.log.Info("created a configured queue", "queue", name)
	}
	return nil
}

func (p *provisioner) createTopics(ctx context.Context) (failure error) {
	var missing []admin.TopicSpec
	for _, t := range p.objects.topics {
		existing := p.node.Image().Topic(t.Name)
		if existing == nil {
			missing = append(missing, admin.TopicSpec{
				Name: t.Name, Partitions: t.Partitions, ReplicationFactor: t.Replicas, Configs: t.Configs,
				Needed: true, // A refusal would keep the broker from starting.
			})
		} else if differs(existing, t) && p.failure.Load() == nil {
			p.log.Warn("a configured topic exists with other properties, and stays unchanged", "topic", t.Name)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	_, errs := p.node.Admin.CreateTopics(ctx, missing, false)
	for i, err := range errs {
		if err == nil {
			p.log.Info("created a configured topic", "topic", missing[i].Name)
		} else if failure == nil {
			failure = startupError(config.CreateTopics, missing[i].Name, err)
		}
	}
	return failure
}

func differs(existing *meta.Topic, t config.StartupTopic) bool {
	for name, value := range t.Configs {
		if existing.Configs[name] != value {
			return true
		}
	}
	return t.Partitions > 0 && int(t.Partitions) != len(existing.Partitions) ||
		t.Replicas > 0 && int(t.Replicas) != len(existing.Partitions[0].Replicas)
}

func (p *provisioner) importFile(ctx context.Context) error {
	if p.objects.file == "" {
		return nil
	}
	report, err := p.api.Load(ctx, p.objects.definitions)
	if err != nil {
		return err
	}
	for _, line := range report.Skipped {
		p.log.Warn("a definition is skipped", "reason", line)
	}
	for _, line := range report.Notes {
		p.log.Warn("a definition may not have the expected effect", "note", line)
	}
	p.log.Info("imported the definitions", "file", p.objects.file)
	return nil
}

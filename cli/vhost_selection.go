package cli

import (
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
)

// The commands for partitions, transactions, settings and plans act on the whole cluster, and --vhost locates the
// topics that they name. This file keeps them from ignoring the flag if they name none.

// coversAllTopics lists those of the commands that apply to every topic if they name none.
var coversAllTopics = []string{
	"partition list", "partition elect-leader", "txn find-hanging", "cluster plan", "cluster rebalance", "config list",
}

// namesTopics reports whether a command line has a topic or a queue.
func (in topicInput) namesTopics(c *cli.Context) bool {
	return (in.args > 0 && c.Args().Present()) || (in.flag != "" && c.IsSet(in.flag))
}

// namesGroups reports whether a command line has a group or a transactional ID. These have other names in a virtual
// host, so the command must enter it.
func namesGroups(path string, c *cli.Context) bool {
	return (strings.HasPrefix(path, "config ") && c.IsSet("group")) || (path == "txn abort" && c.Args().Present())
}

// topicsOfVHost returns the topics for a command line that has --vhost, and no topic.
func topicsOfVHost(c *cli.Context) (topics []string, _ error) {
	path, vhost := base.CommandPath(c), c.String("vhost")
	if !slices.Contains(coversAllTopics, path) || c.IsSet("broker") {
		return nil, base.Usagef("--vhost needs the name of a topic or queue here, because the command would "+
			"otherwise act outside of %s", vhost)
	}
	if _, err := base.LookUpVHost(c); err != nil {
		return nil, err
	}

	queues, err := base.InVHost(c, api.Client.Queues, "topic")
	if err != nil {
		return nil, err
	}
	for _, q := range queues {
		if q.Topic != "" {
			topics = append(topics, q.Topic)
		}
	}

	// An empty list would select the whole cluster.
	if len(topics) == 0 {
		return nil, base.Errorf(base.ExitNotFound, "the virtual host %s has no topic or queue", vhost)
	}
	slices.Sort(topics)
	return topics, nil
}

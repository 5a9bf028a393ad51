package cli

import (
	"errors"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// teamCommands calls visit for each command that acts in the virtual host that --vhost names.
func teamCommands(commands []*cli.Command, visit func(path string, command *cli.Command)) {
	root := &cli.Command{Subcommands: commands}
	for _, name := range []string{"produce", "consume"} {
		visit(name, root.Command(name))
	}
	for _, name := range []string{"topic", "group"} {
		for _, command := range root.Command(name).Subcommands {
			if command.Name != "shares" { // It lists those of all virtual hosts.
				visit(name+" "+command.Name, command)
			}
		}
	}
}

// acceptVHosts gives --vhost to the commands for topics and groups, and to those that accept the name of a queue.
func acceptVHosts(commands []*cli.Command) {
	// A command that defines the flag itself also gives it a meaning.
	var entering []func()
	teamCommands(commands, func(path string, command *cli.Command) {
		if base.FindFlag(command.Flags, "vhost") != nil {
			return
		}
		command.Flags = append(command.Flags, base.TeamFlag("`VHOST` that has the topics, queues and groups"))
		entering = append(entering, func() { command.Action = inVHost(topicInputs[path], command.Action) })
	})

	// The names of queues are translated after the command has entered the virtual host.
	acceptQueueNames(commands)
	for _, wrap := range entering {
		wrap()
	}
}

// inVHost wraps an action so that it acts in the virtual host in --vhost.
func inVHost(in topicInput, action cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		if c.String("vhost") == meta.DefaultVHost {
			return action(c)
		}

		// In a virtual host without users and topics of its own, the flag only locates the queues that a command names.
		// The command's groups are then those of the default virtual host.
		namesQueues := !in.literal && in.namesTopics(c)
		entry, err := base.LookUpVHost(c)
		isAbsent := base.ExitCode(err) == base.ExitNotFound && c.Bool("if-exists")
		switch {
		case namesQueues && (isAbsent || errors.Is(err, base.ErrNoTeams)):
		case err != nil:
			return err
		case entry.IsTeam || !namesQueues:
			base.EnterVHost(c, entry.Name)
		}
		return action(c)
	}
}

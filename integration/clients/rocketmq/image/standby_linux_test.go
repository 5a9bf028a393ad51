package image

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// composeBroker returns the options of a broker in docker-compose.yml, with the defaults of its variables.
func composeBroker(t *testing.T, service string) options {
	const file = "docker-compose.yml"
	command := printed(t, file, `(?s)\n  `+service+`:\n.*?command:\n(.*?)\n    ports:`)[0]
	command = regexp.MustCompile(`\$\{\w+:-(\w+)\}`).ReplaceAllString(command, "$1")
	o := options{args: slices.DeleteFunc(strings.Fields(command), func(word string) bool { return word == "-" })}
	for _, variable := range printed(t, file, `(?m)^    (BALSA_\w+: \w+)$`) {
		o.env = append(o.env, strings.Replace(variable, ": ", "=", 1))
	}
	return o
}

// startTogether starts a container for each service, and waits until all are healthy. Each can resolve the names of
// all before it starts.
func (e *chroots) startTogether(t *testing.T, services map[string]options) map[string]*chroot {
	containers, hosts := map[string]*chroot{}, ""
	for name, o := range services {
		containers[name] = e.create(t, o)
		hosts += containers[name].ip + " " + name + "\n"
	}
	for name, c := range containers {
		c.shell(t, `printf %s "$2" >>"$1/etc/hosts"`, c.root, hosts)
		c.run(t, services[name].args)
	}
	for _, c := range containers {
		testkit.UntilOK(t, "the container is healthy", c.health)
	}
	return containers
}

// The manual's standby mirrors the brokers of docker-compose.yml, each in a network namespace of its own. The package
// integration has the same steps with a real engine.
func TestStandbyOfTheComposeCluster(t *testing.T) {
	t.Parallel()
	const page = "docs/local.md"
	e := newChroots(t, buildContext(t), viaProxy)
	standby := printed(t, page, `docker run -d --name standby --network balsa_balsa balsa:local ((?:.*\\\n)*.*)`)[0]
	services := map[string]options{"standby": {args: strings.Fields(strings.ReplaceAll(standby, "\\\n", ""))}}
	for _, name := range []string{"broker-1", "broker-2", "broker-3"} {
		services[name] = composeBroker(t, name)
	}
	containers := e.startTogether(t, services)
	primary := containers["broker-1"]
	balsa(t, primary, "topic create orders --partitions 6")

	for _, line := range printed(t, page, `docker exec (standby .*|balsa-1 /balsa mirror .*)`) {
		words := strings.Fields(line)
		value(containers[strings.Replace(words[0], "balsa-", "broker-", 1)].exec(words[1:]...))(t)
	}
	contains(t, balsa(t, primary, "mirror status trial"), "mirror trial  promoted")
	status := balsa(t, containers["standby"], "mirror status trial --wait --check")
	contains(t, status, "mirror trial  copying", "orders")
}

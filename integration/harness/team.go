package harness

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
)

// A test process can be given teams of a running cluster. New then returns one of them in place of each cluster that a
// test asks for, so the test runs unchanged as a member. The options of the test do not apply, and it cannot start or
// stop brokers. The package integration/clients/teams runs the suites of clients in this way.

// teamsEnv holds the process's teams as JSON.
const teamsEnv = "BALSA_TEST_TEAMS"

var errInTeam = errors.New("the test runs in a team, and only the operator can start a broker")

// Team is a virtual host of a running cluster.
type Team struct {
	Name     string
	Login    string // a member who may do everything in the team
	Brokers  []TeamBroker
	Operator []string // the Kafka addresses at which a client is a super user
}

// TeamBroker has the addresses at which every client of a broker is a member of the team.
type TeamBroker struct{ KafkaAddr, HTTPAddr, NameServerAddr, GatewayAddr string }

// TeamsEnv returns the environment variable that gives teams to a test process. It needs one for each cluster.
func TeamsEnv(teams []Team) string {
	text, _ := json.Marshal(teams) // strings cannot fail
	return teamsEnv + "=" + string(text)
}

// InTeam reports whether this process has been given teams.
func InTeam() bool { return os.Getenv(teamsEnv) != "" }

var given struct {
	sync.Mutex
	teams    int            // how many are in use
	suffixes map[string]int // the calls of UniqueSuffix, by test
}

// nextTeam returns a team that no test of this process has used yet.
func nextTeam(o Options) (*Cluster, error) {
	var teams []Team
	if err := json.Unmarshal([]byte(os.Getenv(teamsEnv)), &teams); err != nil {
		return nil, fmt.Errorf("%s: %w", teamsEnv, err)
	}

	given.Lock()
	defer given.Unlock()
	if given.teams == len(teams) {
		return nil, fmt.Errorf("the tests need more clusters than the %d teams that they were given", len(teams))
	}
	team := &teams[given.teams]
	given.teams++

	c := &Cluster{o: o, team: team}
	for i, b := range team.Brokers {
		c.Nodes = append(c.Nodes, &Node{
			ID: i + 1, KafkaAddr: b.KafkaAddr, HTTPAddr: b.HTTPAddr, NameServerAddr: b.NameServerAddr,
			GatewayAddr: b.GatewayAddr, c: c,
		})
	}
	return c, nil
}

// UniqueSuffix returns eight characters that make a name unique. They are random, except in a team. There they depend
// only on the test and on its number of calls, so that all teams that run the test use identical names.
func UniqueSuffix(test string) string {
	if !InTeam() {
		return rand.Text()[:8]
	}

	given.Lock()
	defer given.Unlock()
	if given.suffixes == nil {
		given.suffixes = map[string]int{}
	}
	given.suffixes[test]++
	hash := sha256.Sum256(fmt.Append(nil, test, "#", given.suffixes[test]))
	return base32.StdEncoding.EncodeToString(hash[:])[:8]
}

// CommandLine returns the command line that runs balsa against a cluster without logins, or against a team.
func (c *Cluster) CommandLine(args ...string) []string {
	brokers, command := c.Bootstrap(), slices.Concat([]string{c.Binary()}, args)

	// All teams share ZeroMQ's ports, so the operator opens them.
	if c.team != nil && args[0] == "zeromq" {
		brokers = c.team.Operator
		if args[1] == "bind" || args[1] == "connect" {
			command = append(command, "--vhost", c.team.Name, "--as", c.team.Login)
		}
	}
	return append(command, "--brokers", strings.Join(brokers, ","))
}

package kafkatools

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
)

const password = "correct-horse-battery"

// The administrators of two teams log in with SCRAM. The team web has the names that the team shop then uses too.
func TestATeamsAdministratorUsesKafkasTools(t *testing.T) {
	t.Parallel()
	tools := startShell(t, startTeams(t, "shop", "web"))
	shop, web := tools.as("shop-lead", password), tools.as("web-lead", password)
	web.want("kafka-topics --create --topic orders --partitions 1 --config retention.ms=7200000")
	web.want("kafka-console-producer --sync --topic orders < click")
	web.want("kafka-console-consumer --topic orders --group billing --from-beginning --max-messages 1", "^click$")
	web.want("kafka-configs --alter --user web-app --add-config SCRAM-SHA-512=[password=" + password + "]")
	web.want("kafka-configs --alter --client reports --add-config consumer_byte_rate=5000000")
	web.want("kafka-acls --add --allow-principal User:web-app --operation Read --topic orders")

	manageTopicsAndGroups(shop)
	manageQuotas(shop)
	manageAccess(shop)
	reachBrokers(shop)
	reachOtherTeam(shop)

	// The other team has all that it had.
	web.want("kafka-topics --describe --topic orders", `PartitionCount: 1 .*retention.ms=7200000`)
	web.want("kafka-consumer-groups --describe --group billing", `^billing orders 0 1 1 0 `)
	web.want("kafka-configs --describe --entity-type clients", `\A.*'reports' are consumer_byte_rate=5000000.0\z`)
	web.want("kafka-acls --list --topic orders", `name=orders.*\n\(principal=User:web-app, .*READ.*\)\z`)
	tools.as("web-app", password).want("kafka-get-offsets --topic orders", `\Aorders:0:1\z`)
}

// startTeams starts a broker, and gives each team an administrator. It returns the address at which clients log in.
func startTeams(t *testing.T, teams ...string) (address string) {
	c := harness.StartForTest(t, harness.Options{
		Nodes: 1, Listeners: []string{"PLAINTEXT", "SASL_PLAINTEXT"},
		Set: append([]string{"super.users=User:ANONYMOUS", "balsa.cluster.security=plaintext"}, quickSettings...),
	})
	passwordFile := writeLines(t, password)
	for _, team := range teams {
		for _, args := range [][]string{
			{"vhost", "create", team},
			{"user", "create", team + "-lead", "--vhost", team, "--password-file", passwordFile},
			{"acl", "allow", team + "-lead", "admin", "--vhost", team},
		} {
			command := c.CommandLine(args...)
			if out, err := exec.CommandContext(deadline(t), command[0], command[1:]...).CombinedOutput(); err != nil {
				t.Fatalf("balsa %s: %v\n%s", strings.Join(args, " "), err, out)
			}
		}
	}
	return c.Addresses("SASL_PLAINTEXT")[0]
}

func manageQuotas(s shell) {
	s.want("kafka-configs --describe --entity-type clients", nothing)
	for _, entity := range []string{"--client reports", "--user-defaults", "--user shop-lead --client reports"} {
		s.want("kafka-configs --alter --add-config producer_byte_rate=1000000 " + entity)
		s.want("kafka-configs --describe "+entity, `^Quota configs for .* are producer_byte_rate=1000000.0$`)
		s.want("kafka-configs --alter --delete-config producer_byte_rate " + entity)
		s.want("kafka-configs --describe "+entity, nothing)
	}
}

// manageAccess takes a user through its life, and checks the effect of each step.
func manageAccess(s shell) {
	const produce = "kafka-console-producer --sync --topic invoices < paid"
	const rule = " --allow-principal User:shop-app --producer --topic inv --resource-pattern-type prefixed"
	app := s.as("shop-app", password)
	s.want("kafka-topics --create --topic invoices --partitions 1")

	// A new user may do nothing.
	s.want("kafka-configs --alter --user shop-app --add-config SCRAM-SHA-512=[password=" + password + "]")
	s.want("kafka-configs --describe --entity-type users", `\A.*'shop-app' are SCRAM-SHA-512.*\n.*'shop-lead' .*\z`)
	app.refused(produce, "TopicAuthorizationException")

	// A rule allows only what it names.
	s.want("kafka-acls --add" + rule)
	s.want("kafka-acls --list --principal User:shop-app", `name=inv, patternType=PREFIXED`,
		`principal=User:shop-app, host=\*, operation=WRITE, permissionType=ALLOW`)
	app.want(produce)
	app.refused("kafka-acls --add --allow-principal User:shop-app --operation All --cluster", "ClusterAuthorization")

	// The administrator can delegate.
	s.want("kafka-acls --add --allow-principal User:shop-app --operation Describe --cluster")
	app.want("kafka-acls --list --cluster", `name=kafka-cluster`, `principal=User:shop-lead, .*operation=ALTER,`)

	// Access ends with the rule, and the login with the credential.
	s.want("kafka-acls --remove --force" + rule)
	app.refused(produce, "TopicAuthorizationException")
	s.want("kafka-configs --alter --user shop-app --delete-config SCRAM-SHA-512")
	app.refused("kafka-topics --list", "invalid credentials")
}

func reachBrokers(s shell) {
	for _, arguments := range []string{
		"--describe --broker 1",
		"--alter --broker 1 --add-config log.retention.ms=1000",
		"--alter --broker-defaults --add-config log.retention.ms=1000",
		"--describe --broker-logger 1",
		"--alter --ip 127.0.0.1 --add-config connection_creation_rate=1",
	} {
		s.refused("kafka-configs "+arguments, "ClusterAuthorizationException")
	}
}

// reachOtherTeam uses the names under which the operator sees the team web.
func reachOtherTeam(s shell) {
	s.refused("kafka-topics --delete --topic @web@orders", "does not exist")
	s.refused("kafka-configs --alter --topic @web@orders --add-config retention.ms=1", "UnknownTopic|InvalidTopic")
	s.refused("kafka-consumer-groups --delete --group @web@billing", "GroupIdNotFoundException")
	s.refused("kafka-configs --alter --user web-app --add-config SCRAM-SHA-512=[password=taken-over]", "Exception")
	s.refused("kafka-configs --alter --user web-app --delete-config SCRAM-SHA-512", "ResourceNotFoundException")

	// A rule or quota can have any name, but it stays in the team.
	s.run("kafka-acls --add --deny-principal User:@web@web-app --operation All --topic @web@orders")
	s.run("kafka-acls --remove --force --topic orders")
	s.run("kafka-configs --alter --client @web@reports --add-config consumer_byte_rate=1")
}

//go:build benchmarks

package interfaces

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/internal/retry"
)

var (
	// createPartitions creates the job's topic with a partition for each item, and gives its group an offset in each.
	createPartitions = sequence(
		balsa("topic create $NAME -p $COUNT").run,
		balsa("produce $NAME --partitioner round-robin").withLines("", "$MESSAGE").step(),
		balsa("group reset-offsets $NAME --topic $NAME --to-start --execute").run,
	)
	createBackup = balsa("backup create --wait")
)

// pause lets a usage report begin at once. A broker keeps half a second between two of them.
func pause(ctx context.Context, _ *job) error { return retry.Sleep(ctx, time.Second/2) }

// clusterFeatures work on many partitions, or on the whole cluster.
var clusterFeatures = []feature{
	{
		name: "alter-topics", small: 4, large: 50,
		prepare: []step{topics.create}, check: shows(balsa("topic export $LAST"), says("retention.ms")),
		cleanUp: []step{topics.remove},
		ways: []way{
			kafkaAdmin(func(ctx context.Context, j *job, admin *kadm.Client) (any, error) {
				change := []kadm.AlterConfig{{Name: "retention.ms", Value: new("999999999999")}}
				return admin.AlterTopicConfigs(ctx, change, j.items()...)
			}),
			balsa("topic apply - --yes").
				withLines("topics:\n", "- {name: $ITEM, config: {retention.ms: 999999999999}}"),
			action("set-topic-setting", `{"topic":"$ITEM","name":"retention.ms","value":"999999999999"}`),
		},
	},
	{
		name: "describe-partitions", small: 4, large: 200, readOnly: true,
		prepare: []step{createPartitions}, check: says("$NAME"), cleanUp: []step{deleteTopic},
		ways: []way{
			kafkaAdmin(func(ctx context.Context, j *job, admin *kadm.Client) (any, error) {
				return admin.Lag(ctx, j.name)
			}),
			balsa("topic describe $NAME"), balsa("group describe $NAME"), balsa("group lag $NAME"),
			balsa("group export-offsets $NAME"), view("topic?topic=$NAME"), view("group?group=$NAME"),
			page("topic?topic=$NAME"), page("group?group=$NAME"),
		},
	},
	{
		name: "read-partitions", small: 4, large: 200, readOnly: true,
		prepare: []step{createPartitions}, check: namesAll, cleanUp: []step{deleteTopic},
		ways: []way{
			balsa("consume $NAME"), balsa("consume $NAME --last $COUNT"), balsa("consume $NAME --from @1h"),
			balsa("consume $NAME --group $NAME"), view("messages?topic=$NAME&from=oldest"),
			kcat("-C -t $NAME -c $COUNT"),
		},
	},
	{
		name: "reset-offsets", small: 4, large: 50,
		prepare: []step{createPartitions}, check: shows(get("/v1/console/group?group=$NAME"), says(`"lag":0,"curve"`)),
		cleanUp: []step{deleteTopic},
		ways: []way{
			kafkaAdmin(func(ctx context.Context, j *job, admin *kadm.Client) (any, error) {
				ends, err := admin.ListEndOffsets(ctx, j.name)
				if err != nil {
					return nil, err
				}
				return nil, admin.CommitAllOffsets(ctx, j.name, ends.Offsets())
			}),
			balsa("group reset-offsets $NAME --to-end --execute"),
			action("reset-offsets", `{"group":"$NAME","to":"end"}`),
		},
	},
	queues.reading("status", 200, isNotEmpty,
		get("/v1/cluster"), get("/api/overview"), get("/metrics"), balsa("cluster status"), balsa("cluster nodes"),
		balsa("connection list"), balsa("txn list"), balsa("config list"), get("/v1/console/overview"),
		page("overview"), page("queues"), page("topics"), page("connections"), page("operations"),
	),
	teams.reading("usage", 40, namesAll,
		get("/v1/usage").after(pause), balsa("usage").after(pause), view("usage?").after(pause),
	),
	{
		name: "backup", small: 100, large: 100_000,
		prepare: []step{createTopic, fillTopic}, cleanUp: []step{deleteTopic},
		check: sequence(deleteTopic, balsa("backup restore --topic $NAME --wait").run, hasRecords),
		ways:  []way{createBackup},
	},
	{
		name: "restore", small: 100, large: 100_000,
		prepare: []step{createTopic, fillTopic, createBackup.run, deleteTopic}, check: hasRecords,
		cleanUp: []step{deleteTopic},
		ways:    []way{balsa("backup restore --topic $NAME --wait")},
	},
}

package cli

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/admin"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

// maxListed bounds the partitions that the table lists; -o json lists all.
const maxListed = 20

func printStatus(c *cli.Context, r *operations.Status) error {
	if jsonOutput(c) {
		return printJSON(c.App.Writer, r)
	}
	w := c.App.Writer
	for _, f := range r.Diagnosis {
		fmt.Fprintln(w, wrapText(f.Says, pageWidth, ""))
		label := "  next: "
		for _, step := range f.Next {
			fmt.Fprintln(w, label+step)
			label = "        "
		}
	}
	fmt.Fprintf(w, "\ncluster %s  controller %s  %s  %s\n\n", cmp.Or(r.Cluster, "-"), nodeText(r.Controller), words.Plural(r.Topics, "topic"), words.Plural(r.Partitions, "partition"))
	var rows [][]string
	for _, b := range r.Brokers {
		rack := b.Rack
		if rack == "" {
			rack = "-"
		}
		rows = append(rows, []string{strconv.Itoa(int(b.ID)), b.Address, b.State(), rack, strconv.Itoa(b.Leads), strconv.Itoa(b.Replicas), b.FreeText()})
	}
	if err := printTable(w, []string{"BROKER", "ADDRESS", "STATE", "RACK", "LEADS", "REPLICAS", "FREE"}, rows); err != nil {
		return err
	}
	fmt.Fprintf(w, "\nunder-replicated %d  leaderless %d  reassigning %d%s\n", len(r.UnderReplicated), len(r.Leaderless), len(r.Reassigning),
		operations.RaisedText(r.Reassigning))
	if q := r.Queues; q != nil {
		fmt.Fprintf(w, "queues %d  ready messages %d  delayed %d  held %d  consumers %d\n", q.Queues, q.Ready, q.Delayed, q.Held, q.Consumers)
	}
	if a := r.Access; a != nil && (a.Authorizer != admin.AuthorizerOff || a.Users > 0 || a.ACLs > 0) {
		fmt.Fprintf(w, "users %d  ACLs %d  authorizer %s\n", a.Users, a.ACLs, a.Authorizer)
	}
	if err := printUnhealthy(c, r); err != nil {
		return err
	}
	if len(r.Damaged) > 0 || c.String("http") != "" {
		return printDamaged(c, r.Damaged)
	}
	return nil
}

func printUnhealthy(c *cli.Context, r *operations.Status) error {
	list := r.Troubled()
	if len(list) == 0 {
		return nil
	}
	var rows [][]string
	for _, p := range list[:min(maxListed, len(list))] {
		rows = append(rows, []string{p.Topic, strconv.Itoa(int(p.Partition)), nodeText(p.Leader), words.Ints(p.Replicas), words.Ints(p.InSync)})
	}
	fmt.Fprintln(c.App.Writer)
	if err := printTable(c.App.Writer, []string{"TOPIC", "PARTITION", "LEADER", "REPLICAS", "IN-SYNC"}, rows); err != nil {
		return err
	}
	if rest := len(list) - len(rows); rest > 0 {
		fmt.Fprintf(c.App.Writer, "... and %d more; -o json lists all\n", rest)
	}
	return nil
}

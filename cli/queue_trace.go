package cli

import (
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/operations"
)

func queueTraceCommand() *cli.Command {
	return &cli.Command{
		Name: "trace", Usage: "tell what happened to messages: who got them, and what became of them", ArgsUsage: "QUEUE",
		Description: "The flags choose the messages as for balsa queue find. " + settledHelp + " The page `queue-messages` of the manual lists the events.\n\n" +
			"Examples:\n" +
			"  balsa queue trace orders --message-id order-7\n" +
			"  balsa queue trace orders --offset 1234 -o json\n" +
			"  balsa topic alter orders -c retention.ms=7d      keeps a week of history",
		Flags:  searchFlags(10),
		Action: func(c *cli.Context) error { return searchQueue(c, "trace", 100, printTraces) },
	}
}

func printTraces(w io.Writer, found []foundRow) error {
	for i, f := range found {
		if i > 0 {
			fmt.Fprintln(w)
		}
		fmt.Fprintf(w, "partition %d, offset %d, message ID %s, key %s: %s\n", f.Partition, f.Offset, shortText(f.messageID(), ""), shortText(f.Key, f.KeyEncoding), f.State)
		var rows [][]string
		for _, e := range f.Events {
			rows = append(rows, []string{operations.MillisText(e.Time), e.What, operations.EventText(&e)})
		}
		if err := printTable(w, []string{"TIME", "EVENT", "DETAILS"}, rows); err != nil {
			return err
		}
		if !f.Complete {
			fmt.Fprintln(w, "Later events are missing: the trace has reached a limit, or retention has just deleted the message.")
		}
	}
	return nil
}

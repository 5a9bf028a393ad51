package filter

import (
	"strings"
	"testing"
)

func truthInAMQP(t *testing.T, expression string) logic {
	t.Helper()
	f, err := AMQPSQL(expression)
	if err != nil {
		t.Fatalf("compiling %q: %v", expression, err)
	}

	properties := map[string]Value{
		"i": Int(7), "f": Float(3), "s": Text("text"), "n": Text("7"), "t": Text("true"), "paid": Bool(true),
		"a.b": Int(1), "between": Int(1), "contains": Int(1),
	}
	return f.root.eval(func(name string) Value { return properties[strings.TrimPrefix(name, "a.")] }).truth()
}

// The expected results are those of RabbitMQ 4.2.5.
func TestAMQPDialectGivesTheResultsOfRabbitMQ(t *testing.T) {
	for want, expressions := range map[logic][]string{
		yes: {
			"7 / 2 = 3.5", "i % 2 = 1", "[a.b] = 1", "s <> 7", "i <> '7'", "paid <> 1", "paid IN (TRUE)",
			"i IN (f, i)", "s IN (1, 'text')", "f IN (3)", "i IN (-7, +7)", "between = 1", "contains = 1", "n > '10'",
			"n < s", "i IN (3 + 4)",
		},
		no: {
			"i / 2 = 3", "s = 7", "s > 7", "s < 7", "i = '7'", "i > '6'", "paid = 1", "paid > FALSE", "paid >= TRUE",
			"paid = 'true'", "s = TRUE", "i IN ('7')", "i IN (missing)", "i IN (1, missing)", "s IN (1, 2)",
		},
		unknown: {
			"f % 2 = 1", "(4 / 2) % 2 = 0", "i / 0 = 1", "s", "missing IN (1)", "i LIKE '7'", "paid LIKE 't%'",
			"missing <> 1", "s + 1 = 1", "BETWEEN = 1",
		},
	} {
		for _, expression := range expressions {
			if got := truthInAMQP(t, expression); got != want {
				t.Errorf("%q evaluates to %d, want %d (1 is true, -1 false and 0 unknown)", expression, got, want)
			}
		}
	}
}

func TestAMQPDialectReadsTheHeadersOfKafkaByValue(t *testing.T) {
	for _, expression := range []string{"n = 7", "n IN (7)", "n + 1 = 8", "n BETWEEN 1 AND 10", "t = TRUE", "t"} {
		if got := truthInAMQP(t, expression); got != yes {
			t.Errorf("%q evaluates to %d for string properties, want true", expression, got)
		}
	}
}

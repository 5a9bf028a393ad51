package clitest

import (
	"fmt"
	"strings"
	"testing"
)

func TestProduceCSVAsSpreadsheetsSaveIt(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	const clean = "id,name\n007,\"Zoë <\"\"Z\"\">\nLee\"\n8,\n"
	change := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(clean) }
	for i, input := range []string{
		clean, "\xEF\xBB\xBF" + change(">\n", ">\n", "\n", "\r\n"), change(">\n", ">\n", "\n", "\r"),
		change(",", "\t"), "sep=;\n" + change(",", ";"),
		"\n,\n" + clean + ",\n \n", change("name", " name ,,", "8,\n", "8,,,"), change(",", ", "),
	} {
		c.feed(fmt.Sprint("produce -i csv --key-column ID t", i), input)
		c.printsExactly(fmt.Sprint("consume -K = -D ; t", i),
			`007={"id":"007","name":"Zoë <\"Z\">\nLee"};8={"id":"8","name":""};`, "")
	}
	for input, says := range map[string]string{
		clean + "\n9\n":                              "line 6: the row has 1 cell",
		clean + "9,a,b\n":                            `line 5: "b" is in column 3, which has no name`,
		clean + "9,\"a\n10,b\n":                      "line 5: a quoted cell that reaches line 6",
		clean + "9,5\" disk\n":                       "line 5: this is not CSV",
		"Customers,\n" + clean:                       "without a title above it",
		"id,id\n":                                    `two columns have the name "id"`,
		change("ë", "\xEB"):                          "--encoding windows-1252",
		"PK\x03\x04\x14\x00\x06":                     "save a workbook as CSV",
		clean + "9,\"" + strings.Repeat("x\n", 9000): "line 5: longer than --max-line-bytes",
	} {
		c.stops("produce bad -i csv --key-column id --max-line-bytes 9000", input, says)
	}
}

func TestQuotedCellsKeepTheirLineEnds(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	const key, value = "\r\na\n", "b\r\nc\nd\re\r\r\n\r\n"
	for i, end := range []string{"\n", "\r\n", "\r"} {
		row := `"` + key + `","` + value + `"` + end
		c.feed(fmt.Sprint("produce -i csv --key-column k --value-column v t", i), "k,v"+end+row+row)
		c.printsExactly(fmt.Sprint("consume -K = -D ; t", i), strings.Repeat(key+"="+value+";", 2), "")
	}
}

func TestNoInnerLineOfACellBecomesARow(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	line := "produce t -i csv --value-column a --rejects " + writeFile(t, "")
	for _, row := range []string{`5" disk,"first`, `x,"say "hi", first`} {
		c.stops(line, "a,b\nok,1\n"+row+"\ninner,line\nlast\"\n", "line 3: the row has a stray quote", "--resume 3")
	}
	c.feed(line, "a,b\n5\" disk,\"one, line\"\n\"5\" disk\",1\nnext,2\n")
	c.printsExactly("consume t", "ok\nok\nnext\n", "")
}

func TestJoinedCSVFilesHaveOneHeader(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	const marked, separated = "\uFEFF\"a\",b\n1,2\n", "sep=;\na;b\n1;2\n"
	for i, input := range []string{"a,b\n1,2\n\"a\", b\n1,2\n", marked + marked, separated + separated} {
		code, said := c.send(fmt.Sprint("-i csv t", i), input)
		if code != 0 || !strings.Contains(said, "were skipped") {
			t.Errorf("%q gives exit code %d and %q, want a warning", input, code, said)
		}
		c.printsExactly(fmt.Sprint("consume t", i), strings.Repeat(`{"a":"1","b":"2"}`+"\n", 2), "")
	}
	c.stops("produce other -i csv", "a,b\n1,2\nb,a\n2,1\n", "line 3: the row names the columns in another order")

	c.feed("produce words -i csv --value-column word", "word\nword\n")
	c.printsExactly("consume words", "word\n", "")
}

func TestRejectedRowsKeepTheirHeader(t *testing.T) {
	t.Parallel()
	c, rejects := commands{t, testBroker(t, nil)}, writeFile(t, "")
	_, said := c.send("t -i csv --rejects "+rejects, "a, b;c, d\n1, 2;3,4\n5\n")
	if got := fileText(t, rejects); !strings.Contains(got, `"header":"a, b;c, d","input":"5"`) ||
		!strings.Contains(said, "';' was assumed") {
		t.Errorf("got %s and %s", got, said)
	}
}

func TestHeadersOfRecords(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.feed("produce t -i csv --value-column v --header-column from --null -H flag", "v,from,n\na,eu,1\nb,us,2\n,,3\n")
	c.feed("produce t", "plain")
	c.printsExactly("consume t -H from=us -H flag", "b\n", "")
	c.printsExactly("consume t -H from", "a\nb\n\n", "")
	c.printsExactly("consume t -H flag=", "", "")
	c.printsExactly("consume t -H from= -f %K:%S:%R:%h", "-1:-1:\xFF\xFF\xFF\xFF:flag=NULL,from=", "")
	c.printsExactly("consume t -n 1 -f %K", "0", "%K is 0 for a null key")
	c.stops("produce t -H from:eu", "", "expects KEY=VALUE")
}

func TestCSVCellsGetTheTypesOfASchema(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.feed("schema register id", `"string"`)
	for format, schema := range map[string]string{
		"avro": `{"type":"record","name":"R","fields":[{"name":"zip","type":"string"},
			{"name":"n","type":["null","int"]},{"name":"ok","type":"boolean"}]}`,
		"protobuf": `syntax = "proto3"; message R { string zip = 1; optional int32 n = 2; bool ok = 3; }`,
		"json": `{"type":"object","definitions":{"b":{"type":"boolean"}},"properties":{"zip":{"type":"string"},
			"n":{"oneOf":[{"type":"null"},{"type":"integer"}]},"ok":{"$ref":"#/definitions/b"}}}`,
	} {
		c.feed("schema register --type "+format+" "+format+"-value", schema)
		c.stops("produce -i csv --key-column zip --key-schema id --value-schema latest "+format,
			"ZIP;n;Ok\n10115;7;TRUE\n01067;;true\n1;1,5;true\n", "line 4: the value does not match")
		got := strings.ReplaceAll(c.must("consume --decode -K = -D ; "+format), `"n":null,`, "")
		if got != `"10115"={"zip":"10115","n":7,"ok":true};"01067"={"zip":"01067","ok":true};` {
			t.Errorf("%s: got %s", format, got)
		}
	}
}

package routing

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
)

func TestBy_agreesWithKafkasLibraries(t *testing.T) {
	vectors, err := os.ReadFile("testdata/kafka.tsv")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(vectors)) {
		fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		count, err := strconv.Atoi(fields[0])
		if err != nil { // a comment
			continue
		}
		partitions := make([]string, count)
		for i := range partitions {
			partitions[i] = fmt.Sprint(i)
		}
		for strategy, want := range map[string]string{Java: fields[1], Librdkafka: fields[2]} {
			if got := By(strategy, fields[3], partitions); got[0] != want {
				t.Errorf("%s sends %q to %s of %d partitions, and not to %s", strategy, fields[3], want, count, got)
			}
		}
	}
}

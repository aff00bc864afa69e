// A project's first test with the Go kit. It uses nothing that only one system has.
package first

import (
	"os"
	"strings"
	"testing"

	"example.com/ottla"
)

func TestAStopIsOrderlyAndLeavesNoData(t *testing.T) {
	broker := ottla.Start(t, ottla.Options{Topics: []string{"orders"}})
	broker.Seed(t, ottla.Record{Topic: "orders", Value: "seeded"})
	broker.Reset(t)
	if err := broker.Stop(); err != nil || !strings.Contains(broker.Log(), "stopping") {
		t.Fatal(err, broker.Log())
	}
	if _, err := os.Stat(broker.Ready("data_dir")); !os.IsNotExist(err) {
		t.Fatal("the data is still there:", err)
	}
}

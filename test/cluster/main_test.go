package cluster

import (
	"flag"
	"log"
	"os"
	"runtime/debug"
	"testing"
	"time"

	"virtlvm/test/fastluks"
)

// patience is how long a condition is waited for where time is real: a machine with other
// work takes its time. What has a deadline of its own runs in a bubble of testing/synctest.
const patience = 3 * time.Minute

// TestMain collects garbage less often, because that takes a fifth of a simulation's time.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	flag.Parse()
	if *sampleSweeps {
		_ = flag.Set("rapid.checks", "30") // instead of 100 schedules
		*adminSequences = 2
	}
	if raceOn {
		*adminSequences = max(1, *adminSequences/4)
	}
	if err := selectSweeps(); err != nil {
		log.Fatal(err)
	}
	os.Exit(fastluks.Run(m))
}

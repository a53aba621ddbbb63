package cluster

import (
	"testing"
	"time"

	"virtlvm/test/cluster/suite"
)

// patience is how long a condition is waited for where time is real: a machine with other
// work takes its time. What has a deadline of its own runs in a bubble of testing/synctest.
const patience = 3 * time.Minute

func TestMain(m *testing.M) { suite.Main(m) }

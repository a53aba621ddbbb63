// Package growth measures and tests how the cost of commands grows with the number of guests, on simulated hosts.
package growth

import (
	"context"
	"testing"

	"virtlvm/test/cluster/suite"
)

// ctx is the context of all calls that a test does not cancel.
var ctx = context.Background()

func TestMain(m *testing.M) { suite.Main(m) }

package hosts

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestProblemsAreStatedOnce(t *testing.T) {
	var problems Problems
	problems.Add("a")
	assert.False(t, problems.Any())
	problems.Add("a", "100% full", "slow", "slow")
	problems.Add("b", "100% full")
	problems.AddMissing(Missing{{"c", Down, ErrDown}})
	assert.True(t, problems.Any())
	assert.Equal(t, "on a and b, 100% full; also, on a, slow; also, on c, the host is down", problems.Describe("on %s, %s"))
}

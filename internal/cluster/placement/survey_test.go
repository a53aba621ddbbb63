package placement

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestChooseOrTryReportsDoubtfulCPU(t *testing.T) {
	s := Survey{
		{Host: "a", Fits: []Fit{{Free: 2, Problems: []string{"no avx512f"}, CPUProblem: "no avx512f"}}},
		{Host: "b", Fits: []Fit{{Free: 1}}},
	}
	assert.Equal(t, "b", s.ChooseOrTry(0, Rules{}).Host)

	choice := s[:1].ChooseOrTry(0, Rules{})
	assert.Equal(t, "a", choice.Host)
	assert.Contains(t, choice.Hosts[0].Reason, "may refuse the start (no avx512f)")
}

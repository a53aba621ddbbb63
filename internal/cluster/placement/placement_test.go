package placement

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

func TestMark(t *testing.T) {
	f := MarkIn(t.TempDir())
	assert.False(t, f.Drained())
	want := Mark{Version: model.FileDrained.Version, Drained: time.Unix(1, 0).UTC(), Guests: []Moved{{Name: "vm1", To: "kvm-b"}}}
	require.NoError(t, f.Write(want))
	got, err := f.Read()
	require.NoError(t, err)
	assert.Equal(t, want, got)
	for _, text := range []string{"", `{"version":2}`} {
		require.NoError(t, os.WriteFile(string(f), []byte(text), 0o600))
		assert.True(t, f.Drained(), "an unreadable mark counts as set")
	}
}

func TestRequiredMemory(t *testing.T) {
	for element, want := range map[string]int64{
		"<memory>2</memory>":              2048,
		"<memory unit='bytes'>2</memory>": 2,
		"<memory unit='MB'>2</memory>":    2e6,
		"<memory unit='G'> 2 </memory>":   2 << 30,
	} {
		got, _, err := RequiredMemory([]byte("<domain>" + element + "</domain>"))
		require.NoError(t, err)
		assert.Equal(t, want, got, element)
	}
}

// freeMemory are peers with that many bytes, for two guests of 3 bytes each.
type freeMemory map[string]int64

func (p freeMemory) Call(_ context.Context, host, _ string, _, out any) error {
	switch host {
	case "silent":
		return api.NewError(api.KindUnreachable, "timed out")
	}
	*out.(*[]Fit) = []Fit{{Memory: 3, Free: p[host]}, {Memory: 3, Free: p[host]}}
	return nil
}

func TestChoose(t *testing.T) {
	s := Local{}.Survey(t.Context(), freeMemory{"a": 4, "b": 5}, []string{"a", "b", "silent"}, Guest{}, Guest{})
	assert.Equal(t, "b", s.Choose(0, Rules{}).Host)
	assert.Equal(t, "a", s.Choose(0, Rules{Member: Member{PlacementRules: api.PlacementRules{Hosts: []string{"a", "silent"}}}}).Host)
	s.Promise(0, "b")
	assert.Equal(t, "a", s.Choose(1, Rules{}).Host)
	s.Promise(0, "a")
	none := s.Choose(1, Rules{})
	assert.Empty(t, none.Host)
	assert.Regexp(t, `^a \(not enough memory.*b \(not enough memory.*silent \(.*unknown: timed out\)$`, none.String())
}

func TestChoosePrefersAHostWithUplink(t *testing.T) {
	s := Survey{
		{Host: "large", Fits: []Fit{{Free: 9, NoUplink: []string{"br0"}}}},
		{Host: "small", Fits: []Fit{{Free: 2}}},
	}
	choice := s.Choose(0, Rules{Preferred: "large"})
	assert.Equal(t, "small", choice.Host)
	assert.Contains(t, choice.Hosts[0].Reason, "lost the uplink of br0")
	assert.Equal(t, "large", s[:1].Choose(0, Rules{}).Host, "without an alternative, the guest runs cut off")
}

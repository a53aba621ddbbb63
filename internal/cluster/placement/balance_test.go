package placement

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func TestBalance(t *testing.T) {
	host := func(name string, total int64, guests ...int64) Load {
		l := Load{Host: name}
		for i, size := range guests {
			l.Guests = append(l.Guests, Resident{Name: fmt.Sprint(name, i), UUID: fmt.Sprint(name, i), Memory: size << 30})
		}
		l.Total, l.Free = total<<30, total<<30-l.Assigned()
		return l
	}
	for name, tt := range map[string]struct {
		loads  []Load
		group  map[string]string
		pinned string
		want   []string
	}{
		"one large move":       {loads: []Load{host("a", 64, 2, 2, 8, 2, 2), host("b", 64)}, want: []string{"a2 b"}},
		"around a pinned one":  {loads: []Load{host("a", 64, 8, 4, 4), host("b", 64)}, pinned: "a0", want: []string{"a1 b", "a2 b"}},
		"close enough":         {loads: []Load{host("a", 64, 32, 1, 1), host("b", 64, 30)}},
		"one guest":            {loads: []Load{host("a", 640, 8), host("b", 641)}},
		"by share":             {loads: []Load{host("a", 32, 8, 8), host("b", 96, 8, 8)}, want: []string{"a0 b"}},
		"no guests":            {loads: []Load{host("a", 0), host("b", 0)}},
		"one move serves both": {loads: []Load{host("a", 64, 4, 4, 4), host("b", 64, 4)}, group: map[string]string{"a1": "a", "a2": "a"}, want: []string{"a1 b"}},
		"no new violation":     {loads: []Load{host("a", 64, 8, 8), host("b", 64, 1)}, group: map[string]string{"a0": "a", "b0": "b"}, pinned: "a1"},
		"no room":              {loads: []Load{host("a", 64, 8, 8), host("b", 4)}, group: map[string]string{"a0": "a", "a1": "a"}},
	} {
		var got []string
		var members []Member
		for _, uuid := range slices.Sorted(maps.Keys(tt.group)) {
			members = append(members, member(uuid, api.PlacementRules{Apart: "g"}))
		}
		rules := rulesIn(placed(tt.group, members...))
		for _, m := range Balance(tt.loads, rules, func(uuid, _ string) bool { return uuid != tt.pinned }) {
			got = append(got, m.Name+" "+m.To)
		}
		assert.Equal(t, tt.want, got, name)
	}
}

package savedmemory

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/base/model"
)

func TestJudge(t *testing.T) {
	saved := mark{state: stateSaved, guest: "g", stamp: "B.2", since: 2000, at: 3000}
	early := mark{state: stateSaved, guest: "g", since: 2000, at: 3000} // saved before it was stamped
	first := saved
	first.first = true
	shared := saved // a memory snapshot may have had its stamp
	shared.stamp = "B"
	written := saved.voided(time.UnixMilli(4000))
	for name, tt := range map[string]struct {
		mark     mark
		stamp    string
		modified int64
		managed  bool
		want     verdict
	}{
		"current":                        {saved, "B.2", 2900, false, matching},
		"current, on a slow clock":       {saved, "B.2", 1, false, matching},
		"earlier run, copied":            {saved, "A.1", 2900, false, outdated},
		"memory snapshot":                {saved, "B.1", 1500, false, outdated},
		"memory snapshot, copied":        {saved, "B.1", 5000, false, outdated},
		"memory snapshot, first save":    {first, "B.1", 5000, false, outdated},
		"shared stamp":                   {shared, "B.2", 2900, false, unverified},
		"shared stamp, older":            {shared, "B.2", 1500, false, outdated},
		"shared stamp, copied":           {shared, "B.2", 5000, false, ambiguous},
		"unstamped and copied":           {saved, "", 5000, false, ambiguous},
		"unstamped, managed and touched": {saved, "", 5000, true, ambiguous},
		"unstamped, first save, copied":  {first, "", 5000, false, unverified},
		"unstamped, in whole seconds":    {mark{state: stateSaved, guest: "g", since: 2500, at: 3000}, "", 2000, false, unverified},
		"before an early save, copied":   {early, "A.1", 5000, false, ambiguous},
		"saved with earlier XML":         {saved, "B.1", 2900, false, unverified},
		"saved with its definition":      {saved, "", 2900, false, unverified},
		"unstamped and older":            {saved, "", 1500, false, outdated},
		"early save":                     {early, "A.1", 2900, false, unverified},
		"before an early save":           {early, "A.1", 1500, false, outdated},
		"early save, written and copied": {early.voided(time.UnixMilli(4000)), "", 5000, false, outdated},
		"written":                        {written, "", 2900, false, outdated},
		"written and edited":             {written, "B.2", 5000, true, outdated},
		"written and copied":             {written, "", 5000, false, outdated},
		"later, managed and unrecorded":  {written, "C.1", 5000, true, unverified},
		"later memory snapshot":          {written, "C.1", 5000, false, outdated},
		"another volume":                 {mark{}, "B.2", 2900, false, unrecorded},
		"earlier release":                {mark{}, "", 2900, false, unverified},
		"earlier release, ran since":     {mark{}, "", 500, false, outdated},
		"unknown format":                 {parseMark(model.TagMemory + "2:x"), "", 2900, false, outdated},
	} {
		im := image{guest: "g", stamp: tt.stamp, modified: time.UnixMilli(tt.modified), managed: tt.managed}
		assert.Equal(t, tt.want, judge(im, tt.mark, 1000), name)
	}
}

func TestLatestRun(t *testing.T) {
	written := mark{state: stateWritten, at: 4000}
	at := time.UnixMilli(5000)
	for name, tt := range map[string]struct {
		run      latestRun
		mark     mark
		managed  bool
		outdates bool
	}{
		"none":                        {latestRun{}, mark{}, false, false},
		"under an earlier release":    {latestRun{Time: at}, mark{}, false, false},
		"saved":                       {latestRun{Time: at, End: "saved"}, mark{}, false, false},
		"shut down":                   {latestRun{Time: at, End: "shutdown"}, mark{}, false, true},
		"lost with its host":          {latestRun{Time: at, Open: true}, mark{}, false, true},
		"lost after a managed save":   {latestRun{Time: at, Open: true}, written, true, false},
		"lost, and newer":             {latestRun{Time: at.Add(time.Hour), Open: true}, written, true, true},
		"saved, and written by tools": {latestRun{Time: time.UnixMilli(3000), End: "saved"}, written, true, true},
	} {
		im := image{modified: time.UnixMilli(9001), managed: tt.managed}
		assert.Equal(t, tt.outdates, tt.run.outdates(im, tt.mark), name)
	}
}

func TestMarkFormat(t *testing.T) {
	const tag = "virtlvm.memory=1:saved:g:B.2:2000:3000"
	m := mark{state: stateSaved, guest: "g", stamp: "B.2", since: 2000, at: 3000}
	assert.Equal(t, tag, m.tag())
	assert.Equal(t, m, markOf(model.Volume{Tags: []string{"own", tag, m.voided(time.Now()).tag()}}))
}

func TestMarkOfAFirstSave(t *testing.T) {
	m := mark{state: stateSaved, guest: "g", since: 2000, at: 3000, first: true}
	assert.Equal(t, m, markOf(model.Volume{Tags: m.tags()}))
	assert.IsIncreasing(t, m.tags(), "release 0.5.0 takes the first tag")
	assert.Len(t, m.voided(time.Now()).tags(), 1)
}

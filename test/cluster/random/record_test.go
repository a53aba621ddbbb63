package random

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command"
	"virtlvm/internal/command/all"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/test/admin"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

var recordDir = flag.String("admin.record", "", "run TestRecord, and write its files to this directory")

// recordedSequences divides three steps of each action between short sequences, so that a difference affects few later commands.
func recordedSequences() (sequences []admin.Sequence) {
	const stepsInEach = 12
	for round := range uint64(3) {
		for steps := range slices.Chunk(admin.Long(round+1, len(admin.Actions())).Steps, stepsInEach) {
			sequences = append(sequences, admin.Sequence{Seed: uint64(len(sequences) + 1), Steps: steps})
		}
	}
	return sequences
}

// TestRecord writes the plans and results of fixed sequences to files, which a refactoring must not change.
func TestRecord(t *testing.T) {
	suite.Ordinary(t)
	if *recordDir == "" {
		t.Skip("only with -admin.record")
	}
	require.NoError(t, os.MkdirAll(*recordDir, 0o755))
	succeeded := map[string]bool{}
	for _, s := range recordedSequences() {
		t.Run(fmt.Sprint(s.Seed), func(t *testing.T) {
			r := &recorder{confirms: s.Seed%2 == 1, recorded: map[string]bool{}, succeeded: succeeded}
			story, err := onSimulatedHosts(t, s.Seed, func(sim *rig.AdminSim, site admin.Site) error {
				r.AdminSim = sim
				return admin.Run(r, site, s, admin.Tally{})
			})
			file := filepath.Join(*recordDir, fmt.Sprintf("%02d.txt", s.Seed))
			require.NoError(t, os.WriteFile(file, []byte(s.String()+"\n"+r.text.String()), 0o644))
			require.NoError(t, err, story)
		})
	}
	kinds := cluster.SortedKeys(all.All(deps.Deps{}))
	t.Logf("types that have not succeeded: %v", slices.DeleteFunc(kinds, func(kind string) bool { return succeeded[kind] }))
}

// recorder is an admin.Driver that writes down each command.
type recorder struct {
	*rig.AdminSim
	confirms  bool
	text      strings.Builder
	recorded  map[string]bool // by origin, sequence number and time
	succeeded map[string]bool // by type
}

// submission is what a command shows before it runs.
type submission struct {
	Host, Kind  string
	Args        any
	Preview     api.CommandPlan `json:",omitzero"`
	Once        bool            `json:",omitzero"`
	PlanRefusal string          `json:",omitzero"`
	Refusal     string          `json:",omitzero"`
}

// execution is the row of a command or sub-command in the journal of its origin.
type execution struct {
	Kind, Executor string
	Args, Plan     json.RawMessage
	Targets        []model.Target
	Backend        bool   `json:",omitzero"`
	IdempotencyKey string `json:",omitzero"`
	State          model.CommandState
	Answer         json.RawMessage `json:",omitzero"`
	Outcome, Error string          `json:",omitzero"`
	Summary        []string
	Warnings       []api.Warning `json:",omitempty"`
}

// Submit implements admin.Driver.
func (r *recorder) Submit(host, kind string, args any) api.Command {
	s := r.preview(host, kind, args)
	digest := ""
	if r.confirms {
		digest = s.Preview.Digest
	}
	c, err := r.Confirm(host, kind, args, digest)
	if err != nil {
		c.Error = err.Error()
		s.Refusal = fmt.Sprintf("%s: %v", api.KindOf(err), err)
	}
	fmt.Fprintf(&r.text, "\n== %s\n%s", kind, r.normalize(s))
	for _, text := range r.newExecutions() {
		r.text.WriteString(text)
	}
	return c
}

func (r *recorder) preview(host, kind string, args any) submission {
	s := submission{Host: host, Kind: kind, Args: args}
	preview, err := r.Plan(host, kind, args)
	if err != nil {
		s.PlanRefusal = fmt.Sprintf("%s: %v", api.KindOf(err), err)
		return s
	}
	s.Preview = preview
	s.Preview.Targets = sorted(r, preview.Targets)
	s.Preview.Losses = sorted(r, preview.Losses)

	// Neither the preview nor the journal has Plan.Once.
	declared := r.Cluster.Hosts[preview.Host].Node().Commands().Kinds[kind]
	plan, err := declared.Plan(view.New(command.WithCause(ctx, "operator uid 0")), command.NewRequest(kind, "", args).Args)
	if err != nil {
		s.PlanRefusal = "on the executor: " + err.Error()
	}
	s.Once = plan.Once
	return s
}

// newExecutions describes the commands that have ended since the last call. It sorts them, because some run in parallel.
func (r *recorder) newExecutions() (texts []string) {
	for h := range r.StopLoops {
		journal := h.Node().Commands().Journal
		latest, err := journal.Commands(ctx, api.CommandFilter{Submitted: true, Limit: 40})
		require.NoError(r.T, err)
		for _, c := range latest {
			key := fmt.Sprint(c.Origin, c.Sequence, c.Created)
			isNew := c.Origin == h.Name && !c.Finished.IsZero() && !r.recorded[key]
			if !isNew {
				continue
			}
			r.recorded[key] = true
			r.succeeded[c.Kind] = r.succeeded[c.Kind] || c.Error == ""
			e, err := journal.Entry(ctx, c.ID)
			require.NoError(r.T, err)
			shown, err := h.Node().Commands().View(ctx, c.ID, false)
			require.NoError(r.T, err)
			texts = append(texts, r.normalize(execution{
				Kind: e.Kind, Executor: e.Executor, Args: e.Args, Plan: e.Plan, Targets: sorted(r, e.Targets), Backend: e.Backend,
				IdempotencyKey: e.IdempotencyKey, State: e.State, Answer: e.Answer,
				Outcome: shown.Outcome, Error: shown.Error, Summary: shown.Summary, Warnings: shown.Warnings,
			}))
		}
	}
	slices.Sort(texts)
	return texts
}

// incidentals are the values that differ between two runs of the same code, with their replacements.
var incidentals = []struct {
	pattern *regexp.Regexp
	with    string
}{
	{regexp.MustCompile(`\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?Z?|\d{8}[T-]\d{6}Z?`), "TIME"},
	{regexp.MustCompile(`virtlvm-(cluster|san)-\d+|outlines/\d+`), "TEMP"},
	{regexp.MustCompile(`"inode": \d+`), `"inode": 0`},
	{regexp.MustCompile(`TIME-[0-9a-f]{6}\.[0-9a-f]{8}\.[0-9a-f]+\.[0-9a-f]+`), "CHAIN"},
	{regexp.MustCompile(`\b\w{6}(-\w{4}){5}-\w{6}\b`), "LVM"},
	{regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`), "UUID"},
	{regexp.MustCompile(`52:54:00(:[0-9a-f]{2}){3}`), "MAC"},
	{regexp.MustCompile(`\b[A-Z2-7]{26}\b`), "KEY"},
	{regexp.MustCompile(`\b[0-9a-f]{16,}\b`), "HASH"}, // also the sequence number of a command
	{regexp.MustCompile(`TIME-[0-9a-f]{6}\b`), "BACKUP"},
	{regexp.MustCompile(`-layer-[0-9a-f]{8}\b`), "-layer-"},
	{regexp.MustCompile(`-r[0-9a-f]{6}\b`), "-restored-"},
	{regexp.MustCompile(`("freed": )\d+|[\d.]+( KiB freed)`), "${1}0${2}"},                    // a manifest has times and paths
	{regexp.MustCompile(`(?s)(virtlvm-record-.*"IdempotencyKey": "[^"]* step )\d+`), "${1}N"}, // records move in the order of their UUIDs
}

// sorted orders a list that follows a map or random names.
func sorted[T any](r *recorder, list []T) []T {
	return slices.SortedFunc(slices.Values(list), func(a, b T) int { return strings.Compare(r.normalize(a), r.normalize(b)) })
}

// normalize returns a value as JSON, without its incidentals.
func (r *recorder) normalize(value any) string {
	var b strings.Builder
	encoder := json.NewEncoder(&b)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	require.NoError(r.T, encoder.Encode(value))
	text := strings.ReplaceAll(b.String(), r.Dir, "DIR")
	for _, incidental := range incidentals {
		text = incidental.pattern.ReplaceAllString(text, incidental.with)
	}
	return text
}

//go:build e2e

package scenario

import (
	"cmp"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// diffParallel is the number of sequences that run at the same time.
const diffParallel = 6

// TestDifferential plays sequences of virsh operations on plain libvirt and then with virtlvm, and compares each step.
// The scenario random plays the sequences in REPLAY, or else SEQUENCES sequences with seeds from SEED on.
func TestDifferential(t *testing.T) {
	if !suite.cluster.Profile.Container {
		t.Skip("the differential suite needs container hosts")
	}
	run(t, scenario{"fixed", diffFixed, true}, scenario{"random", diffRandom, true})
}

// diffFixed plays sequences whose every step succeeds on plain libvirt, if that has the operation.
func diffFixed(e *env) {
	sequences := parseDiffSequences(e, `
		qcow2,start,migrate_broken,migrate_p2p,poweroff,start
		raw,start,snapshot,commit_slow,poweroff,start
		raw+qcow2,start,copy_slow,kill_qemu,start
		raw,start,snapshot,commit,destroy,snapshot_offline,start
		raw,start,snapshot_kept,snapshot_memory,revert
		raw,start,snapshot_kept,snapshot_kept,revert,start
		qcow2,start,checkpoint,snapshot_lv,backup,checkpoint_delete
		raw,start,save,restore,destroy,restore
		own,start,policy,internal_and_revert,trim,policy,internal_revert,policy
		own_large,memory_virsh,memory_virt_xml,start
		file,start,policy,internal_and_revert,destroy,policy,internal_and_revert
		qcow2,policy,internal_and_revert,start,internal_delete,policy,resize,checkpoint,backup`)
	for _, pair := range playBothSides(e, sequences) {
		for _, step := range pair.plain {
			isUnsupported := strings.Contains(step.output, "not supported yet")
			if isUnsupported {
				break // the later steps depend on it
			}
			assert.NotEqual(e, diffFailed, step.outcome, "%s fails on plain libvirt in %s: %s", step.name, pair.sequence, step.output)
		}
	}
}

func diffRandom(e *env) {
	e.ctx = suite.ctx // it may take longer than other scenarios
	if text := os.Getenv("REPLAY"); text != "" {
		for _, pair := range playBothSides(e, parseDiffSequences(e, text)) {
			e.Log(pair.story())
		}
		return
	}

	number := func(name, otherwise string) uint64 {
		n, err := strconv.ParseUint(cmp.Or(os.Getenv(name), otherwise), 10, 31)
		require.NoError(e, err, name)
		return n
	}
	var sequences []*diffSequence
	for n := range number("SEQUENCES", "20") {
		sequences = append(sequences, randomDiffSequence(number("SEED", "1")+n))
	}
	playBothSides(e, sequences)
}

// playBothSides fails the test for each difference that is not a prevented loss.
func playBothSides(e *env, sequences []*diffSequence) []diffPair {
	begin := time.Now()
	installDiffFiles(e)
	pairs := make([]diffPair, len(sequences))
	var players []*diffPlayer

	for i, s := range sequences {
		players = append(players, newDiffPlayer(e, diffPlain, i, s))
	}
	withoutVirtlvm(e, func() { playSide(e, diffPlain, players) })
	e.Logf("plain libvirt took %.0f s", time.Since(begin).Seconds())

	for i, plain := range players {
		pairs[i] = diffPair{sequence: plain.sequence, plain: plain.played}
		players[i] = newDiffPlayer(e, diffVirtlvm, i, plain.sequence)
		players[i].reference = plain.played
	}
	playSide(e, diffVirtlvm, players)
	for i, ours := range players {
		pairs[i].ours = ours.played
	}

	reportDifferences(e, pairs)
	e.Logf("%.1f s for each of %d sequences", time.Since(begin).Seconds()/float64(len(pairs)), len(pairs))
	return pairs
}

// playSide plays the sequences in batches. A fault of the hosts strikes all their guests, so a batch has only one, or none.
func playSide(e *env, side diffSide, players []*diffPlayer) {
	for _, fault := range append(diffHostFaultNames(), "") {
		affected := slices.DeleteFunc(slices.Clone(players), func(p *diffPlayer) bool { return p.sequence.hostFault != fault })
		for batch := range slices.Chunk(affected, diffParallel) {
			playBatch(e, side, batch, fault)
		}
	}
}

// playBatch lets the sequences wait for each other at their common fault.
func playBatch(e *env, side diffSide, batch []*diffPlayer, fault string) {
	defer removeDiffGuests(e, side)
	together := func(play func(*diffPlayer) error) {
		var wg sync.WaitGroup
		for _, p := range batch {
			wg.Go(func() { assert.NoError(e, play(p), "%s, on the side %s", p.sequence, side) })
		}
		wg.Wait()
	}
	together((*diffPlayer).playUntilHostFault)
	if fault == "" {
		return
	}
	injectHostFault(e, side, fault)
	together((*diffPlayer).playRest)
}

func parseDiffSequences(e *env, text string) (all []*diffSequence) {
	for word := range strings.FieldsSeq(text) {
		s, err := parseDiffSequence(word)
		require.NoError(e, err)
		all = append(all, s)
	}
	return all
}

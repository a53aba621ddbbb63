package guestsync

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/base/rotation"
	"virtlvm/internal/cluster/record/registration"
)

func TestPeriodicScansShareManyRecords(t *testing.T) {
	for records, turns := range map[int]int{1: 1, 1000: 1, 1001: 2, 3000: 3} {
		reads := map[int]int{}
		for turn := range turns {
			selects := inRotation("kvm-a", records, 7+turn)
			count := 0
			for i := range records {
				if selects(registration.Entry{UUID: fmt.Sprint("guest", i), Guest: &registration.Guest{}}) {
					reads[i]++
					count++
				}
			}
			assert.Less(t, count, rotation.Guests*11/10)

			own := registration.Entry{UUID: "own", Guest: &registration.Guest{}}
			own.Guest.Run.Host.Name = "kvm-a"
			assert.True(t, selects(own))
		}
		assert.Len(t, reads, records, "each record is read within %d scans", turns)
	}
}

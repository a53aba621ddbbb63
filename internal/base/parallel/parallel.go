// Package parallel runs independent calls a few at a time.
package parallel

import "sync"

// Do calls do with 0 to n-1, a few at a time.
func Do(n int, do func(i int)) {
	var all sync.WaitGroup
	places := make(chan struct{}, 8)
	for i := range n {
		places <- struct{}{}
		all.Go(func() {
			defer func() { <-places }()
			do(i)
		})
	}
	all.Wait()
}

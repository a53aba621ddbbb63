// Package parallel runs independent calls a few at a time.
package parallel

import "sync"

// Few is how many calls Do runs at once.
const Few = 8

// Do calls do with 0 to n-1, a few at a time.
func Do(n int, do func(i int)) {
	DoAtMost(Few, n, do)
}

// DoAtMost calls do with 0 to n-1, at most limit at a time.
func DoAtMost(limit, n int, do func(i int)) {
	var all sync.WaitGroup
	places := make(chan struct{}, limit)
	for i := range n {
		places <- struct{}{}
		all.Go(func() {
			defer func() { <-places }()
			do(i)
		})
	}
	all.Wait()
}

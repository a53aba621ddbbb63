// Package lazy computes values on first use. Unlike sync.OnceValue, it does not turn runtime.Goexit into a panic. That is
// how the simulation kills a daemon, at any call to the outside.
package lazy

// Value returns a function that calls f until it has returned once, and then repeats its result.
func Value[T any](f func() T) func() T {
	turn := make(chan struct{}, 1) // f may wait, and the simulation cannot advance its clock while a goroutine awaits a mutex
	var value T
	return func() T {
		turn <- struct{}{}
		defer func() { <-turn }()
		if f != nil {
			value, f = f(), nil
		}
		return value
	}
}

// Values is Value for a function that can fail. The error is repeated too.
func Values[T any](f func() (T, error)) func() (T, error) {
	var value T
	compute := Value(func() (err error) {
		value, err = f()
		return err
	})
	return func() (T, error) {
		err := compute()
		return value, err
	}
}

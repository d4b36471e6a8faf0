// A line of goroutines that take their turns in the order of their arrival.

package hillock

import "container/list"

// waitingLine wakes only the goroutine that has become the first, so a long line costs no more for each turn. Client.mu guards it.
type waitingLine struct{ places list.List }

func (l *waitingLine) isEmpty() bool { return l.places.Len() == 0 }

func (l *waitingLine) isFirst(place *list.Element) bool { return l.places.Front() == place }

// join returns the last place, and a channel that is closed when all those ahead of it have left. It stays open if there are none.
func (l *waitingLine) join() (*list.Element, chan struct{}) {
	becomesFirst := make(chan struct{})
	return l.places.PushBack(becomesFirst), becomesFirst
}

func (l *waitingLine) leave(place *list.Element) {
	if next := place.Next(); next != nil && l.isFirst(place) {
		close(next.Value.(chan struct{}))
	}
	l.places.Remove(place)
}

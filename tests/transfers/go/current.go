// The functions that version 0.5.0 lacks. See released.go.

package main

import "hillock.invalid/hillock"

var strict, patched = (*hillock.Job).StrictSteps, hillock.Patched

module shop

go 1.21

require hillock.invalid/hillock v0.0.0

replace hillock.invalid/hillock => ../../go

module quorate.test/injector

go 1.26.8

require golang.org/x/sys v0.49.0

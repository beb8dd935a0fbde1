# Uses the Makefile of `picored handler new --lang c`.
NAME = target/dns-powerdns-c
WIT = ../../wit
SDK = ../../handlers-wasm/sdk/c
SOURCES = $(sort $(wildcard *.c *.h $(SDK)/*.c $(SDK)/*.h))
include ../../handlers-wasm/starters/c/Makefile
CFLAGS += -I$(SDK)

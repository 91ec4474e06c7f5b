#!/bin/sh
# Stands in for the C compiler and the archiver of another system. It compiles nothing, and creates the archives empty.
for argument; do
    case $argument in
    -out:*) : >>"${argument#-out:}" ;;
    *.a) : >>"$argument" ;;
    esac
done

#!/bin/sh
# Loads one batch into the database that its argument names. Standard input has a line of JSON for each job.
set -eu

# Check all rows before the first one is written. After a failure, the worker runs this script for each half.
values=$(jq -rs --arg quote "'" '
  def text: $quote + gsub($quote; $quote + $quote) + $quote;
  def number: if test("^[0-9]+$") then . else error("\(.) is not a number") end;
  map(.payload | if length == 3 then . else error("a row needs three fields") end)
  | map("(\(.[0] | number), \(.[1] | text), \(.[2] | number))")
  | join(",")
') || { [ $? = 5 ] && exit 65; exit 1; } # jq exits with 5 after error().

# One statement is one transaction. OR REPLACE makes it safe to repeat, as after a crash of the worker.
printf 'INSERT OR REPLACE INTO sales VALUES %s;\n' "$values" | sqlite3 -bail -cmd '.timeout 5000' "$1"

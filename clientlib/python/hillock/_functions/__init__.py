"""Registered functions: their options, descriptions, workflow inputs and schedules."""

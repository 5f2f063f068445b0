"""Copies the audio, subtitles, tags and timecode of a video."""
